package transport

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"testing"
	"testing/synctest"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/security"
)

var oldKey, newKey = bytes.Repeat([]byte{1}, 16), bytes.Repeat([]byte{2}, 16)

// withPosture also removes the credentials that are off.
func withPosture(cfg *Config, p security.Posture) {
	if cfg.Security = p; p.Key == security.Off {
		cfg.Key = nil
	}
	if p.TLS == security.Off {
		cfg.TLS = nil
	}
	cfg.Handler.(*recorder).onCall = func(ctx context.Context, _ id.Node, _ uint16, _ []byte) ([]byte, error) {
		return fmt.Append(nil, ArrivedPlain(ctx)), nil
	}
}

// Each pair of postures connects exactly if the listener accepts what the dialer sends, directly and through a
// relay that accepts anything.
func TestEveryPairOfPostures(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, secured := memCluster(t, newMemNetwork()), testTLS(t)
		secured.ServerName = "127.0.0.1"
		var nodes []*Transport
		for i := range byte(16) {
			cfg := c.config(i+1, newRecorder())
			cfg.TLS, cfg.Key, cfg.Logger = secured, oldKey, nil
			withPosture(&cfg, security.Posture{Key: security.Stage(i / 4), TLS: security.Stage(i % 4)})
			nodes = append(nodes, c.start(cfg))
		}
		relay := nodes[10] // prefers both
		admits := func(dialer, listener security.Stage) bool {
			if dialer >= security.Preferring {
				return listener != security.Off
			}
			return listener != security.Required
		}
		for _, from := range nodes {
			for _, to := range nodes {
				if from == to {
					continue
				}
				d, l := from.cfg.Security, to.cfg.Security
				want := admits(d.Key, l.Key) && admits(d.TLS, l.TLS)
				plain := l.Key != security.Off && d.Key < security.Preferring || l.TLS != security.Off && d.TLS < security.Preferring
				if got, err := from.Call(t.Context(), to.cfg.Node, 1, nil); (err == nil) != want || want && string(got) != fmt.Sprint(plain) {
					t.Errorf("%+v calls %+v: plain %s, %v", d, l, got, err)
				}
				if from == relay || to == relay {
					continue
				}
				conn, err := from.connectVia(t.Context(), from.findPeer(to.cfg.Node), relay.cfg.Node, purposeFetch)
				if (err == nil) != want {
					t.Errorf("%+v dials %+v through a relay: %v", d, l, err)
				}
				if err == nil {
					from.release(conn.raw)
				}
			}
		}
	})
}

func TestSecuredCallsAndRehearsalsUseAllCredentials(t *testing.T) {
	t.Parallel()
	c, secured := tcpCluster(t), testTLS(t)
	accepting := security.Posture{Key: security.Accepting, TLS: security.Accepting}
	start := func(n byte, key []byte, p security.Posture) *Transport {
		cfg := c.config(n, newRecorder())
		cfg.TLS, cfg.Key, cfg.Operator = secured, key, func(net.Conn) {}
		withPosture(&cfg, p)
		return c.start(cfg)
	}
	a, b := start(1, oldKey, accepting), start(2, oldKey, accepting)
	start(3, newKey, accepting)
	start(4, nil, security.Posture{})
	for n, fits := range map[byte]bool{2: true, 3: false, 4: false} {
		plain, err := a.Secured().Call(t.Context(), nodeID(n), 1, nil)
		if fits && string(plain) != "false" || !fits && !errors.Is(err, ErrNotSent) || (a.Rehearse(t.Context(), nodeID(n), nil) == nil) != fits {
			t.Errorf("node %d: plain %s, %v", n, plain, err)
		}
		if _, err := a.Call(t.Context(), nodeID(n), 1, nil); err != nil {
			t.Errorf("a plain call to node %d: %v", n, err)
		}
	}

	if _, err := DialOperator(t.Context(), b.Addr().String(), secured, nil); !errors.Is(err, ErrBadKey) {
		t.Errorf("an operator without the key: %v", err)
	}
	me := identity{key: oldKey}
	if _, err := me.dialHandshake(rawDial(t, b, tcp{}), id.Node{}, purposeOperator, 0); !errors.Is(err, ErrNotMutual) {
		t.Errorf("an operator without TLS: %v", err)
	}
}

// trusting returns own with the certificates of all as its CAs, and with session resumption.
func trusting(t *testing.T, own *tls.Config, all ...*tls.Config) *tls.Config {
	t.Helper()
	c := own.Clone()
	c.RootCAs, c.ClientSessionCache = x509.NewCertPool(), tls.NewLRUClientSessionCache(0)
	for _, other := range all {
		cert, err := x509.ParseCertificate(other.Certificates[0].Certificate[0])
		if err != nil {
			t.Fatal(err)
		}
		c.RootCAs.AddCert(cert)
	}
	c.ClientCAs = c.RootCAs
	return c
}

// Node 1 revokes what node 2 and an operator use. Node 3 keeps its connections.
func TestRevokedConnectionsEnd(t *testing.T) {
	t.Parallel()
	before, after := testTLS(t), testTLS(t)
	oldTLS, newTLS, keys := trusting(t, before, before, after), trusting(t, after, before, after), [][]byte{oldKey, newKey}
	for name, tc := range map[string]struct{ stale, next security.Credentials }{
		"CA":  {security.Credentials{Key: newKey, TLS: oldTLS}, security.Credentials{Key: newKey, OtherKeys: keys, TLS: trusting(t, after, after)}},
		"key": {security.Credentials{Key: oldKey, TLS: newTLS}, security.Credentials{Key: newKey, TLS: newTLS}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := tcpCluster(t)
			start := func(n byte, has security.Credentials) *Transport {
				cfg := c.config(n, newRecorder())
				cfg.TLS, cfg.Key, cfg.OtherKeys = has.TLS, has.Key, keys
				cfg.Operator = func(c net.Conn) { _, _ = io.Copy(c, c) }
				return c.start(cfg)
			}
			a, stale := start(1, security.Credentials{Key: tc.stale.Key, TLS: newTLS}), start(2, tc.stale)
			current := start(3, security.Credentials{Key: newKey, TLS: newTLS})
			connect := func(from, to *Transport) *callClient {
				p, err := from.locate(to.cfg.Node)
				if err != nil {
					t.Fatal(err)
				}
				client, err := p.calls.connect(t.Context(), p, purposeCalls)
				if err != nil {
					t.Fatal(err)
				}
				return client
			}
			inbound, outbound, kept := connect(stale, a), connect(a, stale), connect(current, a)
			operator, err := DialOperator(t.Context(), a.Addr().String(), tc.stale.TLS, tc.stale.Key)
			if err != nil {
				t.Fatal(err)
			}
			defer closeQuietly(operator)

			if err := a.ReplaceCredentials(tc.next); err != nil {
				t.Fatal(err)
			}
			await(t, inbound.broken, "the end of the inbound connection")
			await(t, outbound.broken, "the end of the outbound connection")
			if _, err := operator.Read(make([]byte, 1)); err == nil {
				t.Error("the operator's connection is open")
			}
			if _, err := DialOperator(t.Context(), a.Addr().String(), tc.stale.TLS, tc.stale.Key); err == nil {
				t.Error("the operator has connected again")
			}
			if _, err := current.Call(t.Context(), nodeID(1), 1, nil); err != nil || connect(current, a) != kept {
				t.Errorf("a connection with current credentials was closed: %v", err)
			}
			if a.ReplaceCredentials(security.Credentials{}) == nil {
				t.Error("security was turned off")
			}
		})
	}
}

func TestConnectionThroughARevokedRelayEnds(t *testing.T) {
	t.Parallel()
	c, before, after := tcpCluster(t), testTLS(t), testTLS(t)
	start := func(n byte, own *tls.Config) *Transport {
		cfg := c.config(n, newRecorder())
		cfg.TLS = trusting(t, own, before, after)
		return c.start(cfg)
	}
	a, b, relay := start(1, after), start(2, after), start(3, before)
	p, err := a.locate(b.cfg.Node)
	if err != nil {
		t.Fatal(err)
	}
	conn, err := a.connectVia(t.Context(), p, relay.cfg.Node, purposeCalls)
	if err != nil {
		t.Fatal(err)
	}
	if err := a.ReplaceCredentials(security.Credentials{TLS: trusting(t, after, after)}); err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Write([]byte{0}); !errors.Is(err, net.ErrClosed) {
		t.Errorf("got %v, want a closed connection", err)
	}
}
