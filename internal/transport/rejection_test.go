package transport

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/security"
)

// redirected is a network whose dials go where a function says.
type redirected struct {
	network
	to func(address string) string
}

func (n redirected) Dial(ctx context.Context, address string) (net.Conn, error) {
	return n.network.Dial(ctx, n.to(address))
}

func TestRejectedNodeIsRarelySearchedFor(t *testing.T) {
	for name, spoil := range map[string]func(n byte, c *Config, foreign *tls.Config){
		"its certificate": func(n byte, c *Config, foreign *tls.Config) {
			if n == 2 {
				c.TLS.Certificates = foreign.Certificates
			}
		},
		"the dialer's certificate": func(n byte, c *Config, foreign *tls.Config) {
			if n == 2 {
				c.TLS.ClientCAs = foreign.ClientCAs
			}
		},
		"a callback": func(n byte, c *Config, _ *tls.Config) {
			if n == 1 {
				c.TLS.VerifyConnection = func(tls.ConnectionState) error { return errors.New("revoked") }
			}
		},
		"its key": func(n byte, c *Config, _ *tls.Config) {
			if n == 2 {
				c.Key = bytes.Repeat([]byte{8}, 16)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			var searches atomic.Int64
			inMesh(t, 3, func(n byte, c *Config) {
				c.TLS, c.Logger = c.TLS.Clone(), nil
				spoil(n, c, testTLS(t))
				c.Network = redirected{c.Network, func(address string) string {
					if n == 1 && strings.HasPrefix(address, "host3:") {
						searches.Add(1)
					}
					return address
				}}
			}, func(m *mesh) {
				for range 14 {
					if m.call(time.Second) == nil {
						m.Fatal("a call went through")
					}
					time.Sleep(5 * time.Second)
				}
				if n := searches.Load(); n != 2 {
					m.Errorf("%d searches in 70 s, want one in each minute", n)
				}
			})
		})
	}
}

// inspectTLS makes node 4 a firewall that answers node 1 in the place of node 2, with a certificate of its own.
func inspectTLS(t *testing.T) func(byte, *Config) {
	return func(n byte, c *Config) {
		switch resolve := c.Resolve; n {
		case 1:
			c.Network = redirected{c.Network, func(address string) string {
				if strings.HasPrefix(address, "host2:") {
					address, _ = resolve(nodeID(4))
				}
				return address
			}}
		case 4:
			c.TLS = testTLS(t)
		}
	}
}

func TestRelayLeadsAroundAFirewallThatInspectsTLS(t *testing.T) {
	inMesh(t, 4, inspectTLS(t), func(m *mesh) {
		m.talk(3 * time.Second)
		m.wantRoute(3)
		if err := m.call(time.Second); err != nil {
			m.Error(err)
		}
	})
}

// The first search fails because a host is off. That does not show that the rejection holds on every route.
func TestSearchAroundAFirewallIsRepeatedAfterAnOutage(t *testing.T) {
	for name, host := range map[string]string{"the peer": "host2", "the relay": "host3"} {
		t.Run(name, func(t *testing.T) {
			inMesh(t, 4, inspectTLS(t), func(m *mesh) {
				m.mem.SetPower(host, false)
				m.talk(7 * time.Second)
				m.wantRoute(0)
				m.mem.SetPower(host, true)
				m.talk(5 * time.Second)
				m.wantRoute(3)
			})
		})
	}
}

// Nodes 1 and 2 need node 3 as a relay. One of the three has a wrong key for a while.
func TestRepairEndsThePauseOfSearches(t *testing.T) {
	for name, wrong := range map[string]byte{"this node": 1, "the peer": 2, "the relay": 3} {
		t.Run(name, func(t *testing.T) {
			var good security.Credentials
			inMesh(t, 4, func(n byte, c *Config) {
				inspectTLS(t)(n, c)
				if c.Logger = nil; n == wrong {
					good, c.Key = security.Credentials{Key: c.Key, TLS: c.TLS}, bytes.Repeat([]byte{8}, 16)
				}
			}, func(m *mesh) {
				callFor := func(seconds int) (err error) {
					for range seconds {
						time.Sleep(time.Second)
						if wrong != 1 { // node 1 must not depend on the others to notice its own reload
							_ = m.nodes[1].Probe(m.Context(), nodeID(3))
						}
						if wrong == 2 {
							_ = m.nodes[2].Probe(m.Context(), nodeID(1))
						}
						err = m.call(time.Second)
					}
					return err
				}
				if callFor(5) == nil {
					m.Fatal("a call went through")
				}
				if err := m.nodes[wrong].ReplaceCredentials(good); err != nil {
					m.Fatal(err)
				}
				if err := callFor(10); err != nil {
					m.Errorf("10 s after the repair: %v", err)
				}
			})
		})
	}
}

// Node 2 rejects the certificate of node 1, and opens connections to it all the time.
func TestRejectionInOneDirectionKeepsThePause(t *testing.T) {
	var searches atomic.Int64
	inMesh(t, 3, func(n byte, c *Config) {
		c.TLS, c.Logger = c.TLS.Clone(), nil
		if n == 2 {
			c.TLS.ClientCAs = testTLS(t).ClientCAs
		}
		c.Network = redirected{c.Network, func(address string) string {
			if n == 1 && strings.HasPrefix(address, "host3:") {
				searches.Add(1)
			}
			return address
		}}
	}, func(m *mesh) {
		for range 10 {
			if m.call(time.Second) == nil {
				m.Fatal("a call went through")
			}
			time.Sleep(2 * time.Second)
			if err := m.nodes[2].Introduce(m.Context(), nodeID(1)); err != nil {
				m.Fatal(err)
			}
		}
		if n := searches.Load(); n != 2 {
			m.Errorf("%d searches, want one after the first rejection, and one after the first connection from node 2", n)
		}
	})
}
