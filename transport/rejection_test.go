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
