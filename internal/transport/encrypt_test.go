package transport

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/security"
)

// tape records all bytes of the connections that are dialed through it.
type tape struct {
	mu     sync.Mutex
	seen   []byte
	writes int
}

type tapedNetwork struct {
	Network
	tape *tape
}

func (n tapedNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := n.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return tapedConn{c, n.tape}, nil
}

type tapedConn struct {
	net.Conn
	tape *tape
}

func (c tapedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.tape.add(b[:n], 0)
	return n, err
}

func (c tapedConn) Write(b []byte) (int, error) {
	c.tape.add(b, 1)
	return c.Conn.Write(b)
}

func (p *tape) add(b []byte, writes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.seen, p.writes = append(p.seen, b...), p.writes+writes
}

// take returns what was recorded since the last call.
func (p *tape) take() (seen []byte, writes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	seen, writes, p.seen, p.writes = p.seen, p.writes, nil, 0
	return seen, writes
}

var secretText = []byte("the salary of Alice")

// exchangeSecret sends secretText from node 1 to node 2 as a message, a call and a fetch. The last two bring it back.
func (m *mesh) exchangeSecret() {
	m.Helper()
	if err := m.nodes[1].Send(nodeID(2), Message{Group: groupID(1), Payload: secretText}); err != nil {
		m.Fatal(err)
	}
	for !bytes.Equal(await(m, m.handlers[2].messages, "the message").Payload, secretText) {
		continue // a heartbeat
	}
	answer, err := m.nodes[1].Call(m.Context(), nodeID(2), 1, secretText)
	if err != nil {
		m.Fatal(err)
	}
	stream, err := m.nodes[1].Fetch(m.Context(), nodeID(2), secretText)
	if err != nil {
		m.Fatal(err)
	}
	defer closeQuietly(stream)
	if fetched, err := io.ReadAll(stream); err != nil || !bytes.Equal(fetched, secretText) || !bytes.Equal(answer, secretText) {
		m.Fatalf("got %q and %q: %v", answer, fetched, err)
	}
}

func TestKeyHidesTraffic(t *testing.T) {
	for name, c := range map[string]struct {
		posture          security.Posture
		relayed, visible bool
	}{
		"no key":               {visible: true},
		"key accepted":         {posture: security.Posture{Key: security.Accepting}, visible: true},
		"key preferred":        {posture: security.Posture{Key: security.Preferring}},
		"key":                  {posture: security.Posture{Key: security.Required}},
		"key, through a relay": {posture: security.Posture{Key: security.Required}, relayed: true},
		"key, TLS accepted":    {posture: security.Posture{Key: security.Required, TLS: security.Accepting}},
	} {
		t.Run(name, func(t *testing.T) {
			var recording tape
			inMesh(t, 3, func(_ byte, cfg *Config) {
				withPosture(cfg, c.posture)
				cfg.Network, cfg.Handler.(*recorder).onCall = tapedNetwork{cfg.Network, &recording}, nil
			}, func(m *mesh) {
				if c.relayed {
					m.mem.Partition("host1", "host2")
					m.talk(10 * time.Second)
					m.wantRoute(3)
				}
				m.exchangeSecret()
				if seen, _ := recording.take(); bytes.Contains(seen, secretText) != c.visible {
					m.Errorf("the text is in the recording: %t", !c.visible)
				}
			})
		})
	}
}

func TestKeyHidesTrafficWhileItIsRotated(t *testing.T) {
	var recording tape
	inMesh(t, 2, func(_ byte, cfg *Config) {
		cfg.TLS, cfg.Key, cfg.Network = nil, oldKey, tapedNetwork{cfg.Network, &recording}
	}, func(m *mesh) {
		for _, step := range []security.Credentials{
			{Key: oldKey, OtherKeys: [][]byte{newKey}}, {Key: newKey, OtherKeys: [][]byte{oldKey}}, {Key: newKey},
		} {
			for n := range byte(2) {
				if err := m.nodes[n+1].ReplaceCredentials(step); err != nil {
					m.Fatal(err)
				}
				m.talk(3 * time.Second)
				m.exchangeSecret()
			}
		}
		if seen, _ := recording.take(); bytes.Contains(seen, secretText) {
			m.Error("the text is in the recording")
		}
	})
}

// refuseTLS answers a TLS hello as node 2 does if it has no key, or speaks version 1.4. It returns any other connection.
func refuseTLS(raw net.Conn, minor byte) (_ net.Conn, refused bool) {
	c, beginsTLS, err := sniff(raw)
	if beginsTLS {
		malformed := refusal{code: refusalCode(ErrMalformed), cluster: clusterID(1), node: nodeID(2)}
		_, _ = c.Write(recordOf(minor, recordRefuse, malformed.append(nil)))
	}
	return c, err != nil || beginsTLS
}

// standIn takes the place of node 2. serve gets each connection, which stays open until the dialer closes it.
func standIn(t *testing.T, c *cluster, serve func(net.Conn)) string {
	l, err := c.network(nodeID(2)).Listen(c.host(nodeID(2)) + ":0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closeQuietly(l) })
	go func() {
		for raw, err := l.Accept(); err == nil; raw, err = l.Accept() {
			go func() {
				defer closeQuietly(raw)
				serve(raw)
				_, _ = io.Copy(io.Discard, raw)
			}()
		}
	}()
	c.locate(nodeID(2), l.Addr().String())
	return l.Addr().String()
}

// keyedPair starts nodes 1 and n with a key alone.
func keyedPair(t *testing.T, n byte) (c *cluster, first, other *Transport) {
	c = memCluster(t, newMemNetwork())
	start := func(n byte) *Transport {
		cfg := c.config(n, newRecorder())
		cfg.Key, cfg.LastSeen = oldKey, c.resolve
		return c.start(cfg)
	}
	return c, start(1), start(n)
}

func TestNothingOnThePathForcesClearText(t *testing.T) {
	t.Parallel()
	passOn := func(from, to net.Conn) {
		go func() { _, _ = io.Copy(from, to) }()
		_, _ = io.Copy(to, from)
	}
	refuseAs := func(minor byte) func(_ context.Context, from, to net.Conn) {
		return func(_ context.Context, from, to net.Conn) {
			if from, refused := refuseTLS(from, minor); !refused {
				passOn(from, to)
			}
		}
	}
	for name, tc := range map[string]struct {
		between func(ctx context.Context, from, to net.Conn)
		want    error
	}{
		"it refuses TLS":                {refuseAs(versionMinor), ErrBadKey},
		"it refuses TLS as version 1.4": {refuseAs(4), ErrOlderVersion},
		"it terminates TLS": {func(ctx context.Context, from, to net.Conn) {
			near, _, _ := keyTLS.Accept(from)
			if far, err := keyTLS.Client(ctx, to, ""); err == nil && near != nil {
				passOn(near, far)
			}
		}, ErrBadKey},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, a, b := keyedPair(t, 2)
				standIn(t, c, func(from net.Conn) {
					if to, err := c.network(nodeID(2)).Dial(t.Context(), b.Addr().String()); err == nil {
						defer closeQuietly(to)
						tc.between(t.Context(), from, to)
					}
				})
				if _, err := a.Call(t.Context(), nodeID(2), 1, secretText); !errors.Is(err, tc.want) || !errors.Is(err, ErrNotSent) || !IsRejection(err) {
					t.Errorf("got %v, want %v", err, tc.want)
				}
			})
		})
	}
}

func TestKeyedDialerLearnsWhoAnswersInClearText(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		node    byte
		cluster id.Cluster
		want    error
	}{
		"the node, without a key":            {2, clusterID(1), ErrBadKey},
		"the node, before it has joined":     {2, id.Cluster{}, ErrNotReady},
		"another node":                       {3, clusterID(1), ErrWrongNode},
		"another node, before it has joined": {3, id.Cluster{}, ErrWrongNode},
		"another cluster":                    {3, clusterID(2), ErrWrongCluster},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, a, _ := keyedPair(t, 4)
			cfg := c.config(tc.node, newRecorder())
			cfg.Cluster = func() id.Cluster { return tc.cluster }
			c.locate(nodeID(2), c.start(cfg).Addr().String())
			if _, err := a.Call(t.Context(), nodeID(2), 1, secretText); !errors.Is(err, tc.want) {
				t.Errorf("%s: got %v, want %v", name, err, tc.want)
			}
		})
	}
}

func TestOperatorWithAKeyAlone(t *testing.T) {
	t.Parallel()
	c, secured := tcpCluster(t), testTLS(t)
	for name, tc := range map[string]struct {
		node security.Posture
		key  []byte
		want error
	}{
		"the key":               {security.Posture{Key: security.Required}, oldKey, nil},
		"the key, accepted":     {security.Posture{Key: security.Accepting}, oldKey, nil},
		"another key":           {security.Posture{Key: security.Required}, newKey, ErrBadKey},
		"no key":                {security.Posture{Key: security.Accepting}, nil, ErrBadKey},
		"a node without a key":  {security.Posture{}, oldKey, ErrKeyAlone},
		"certificates accepted": {security.Posture{Key: security.Required, TLS: security.Accepting}, oldKey, ErrNotMutual},
		"certificates required": {security.Posture{Key: security.Required, TLS: security.Required}, oldKey, ErrKeyAlone},
	} {
		cfg := c.config(1, newRecorder())
		cfg.TLS, cfg.Key, cfg.Operator = secured, oldKey, func(c net.Conn) { _, _ = c.Write(secretText) }
		withPosture(&cfg, tc.node)
		conn, err := DialOperator(t.Context(), c.start(cfg).Addr().String(), nil, tc.key)
		if !errors.Is(err, tc.want) {
			t.Errorf("%s: got %v, want %v", name, err, tc.want)
		}
		if err != nil {
			continue
		}
		if got, err := io.ReadAll(conn); err != nil || !bytes.Equal(got, secretText) {
			t.Errorf("%s: read %q: %v", name, got, err)
		}
		closeQuietly(conn)
	}
}

// A client that skips the proof gets nothing for having run the key's TLS, also where the key is optional.
func TestKeyTLSAloneAdmitsNoOperator(t *testing.T) {
	t.Parallel()
	c := tcpCluster(t)
	cfg := c.config(1, newRecorder())
	cfg.Key, cfg.Security.Key, cfg.Operator = oldKey, security.Accepting, func(net.Conn) {}
	conn, err := keyTLS.Client(t.Context(), rawDial(t, c.start(cfg), tcp{}), "")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := new(identity).dialHandshake(conn, id.Node{}, purposeOperator, 0); !errors.Is(err, ErrBadKey) {
		t.Errorf("got %v, want ErrBadKey", err)
	}
}

func TestRecordsShareAWrite(t *testing.T) {
	var recording tape
	inMesh(t, 2, func(n byte, cfg *Config) {
		if cfg.TLS = nil; n == 1 {
			cfg.Network = tapedNetwork{cfg.Network, &recording}
		}
	}, func(m *mesh) {
		m.exchangeSecret()
		recording.take()
		if err := m.nodes[1].Send(nodeID(2), numbered(1, 0, 200<<10)); err != nil {
			m.Fatal(err)
		}
		await(m, m.handlers[2].messages, "the message")
		if _, writes := recording.take(); writes != 1 {
			m.Errorf("13 records took %d writes", writes)
		}
	})
}

// A write that has timed out may have ended inside a record, so other bytes cannot follow it.
func TestNoWriteFollowsAFailedOne(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, a, b := keyedPair(t, 2)
		standIn(t, c, func(raw net.Conn) {
			_, _, _ = keyTLS.Accept(raw)
			<-t.Context().Done() // it reads nothing more
		})
		address, _ := c.resolve(b.cfg.Node)
		raw, err := a.cfg.Network.Dial(t.Context(), address)
		if err != nil {
			t.Fatal(err)
		}
		defer closeQuietly(raw)
		conn, err := (&identity{key: oldKey}).startTLS(t.Context(), raw, address, nodeID(2), readBuffer)
		if err != nil {
			t.Fatal(err)
		}
		_ = conn.SetWriteDeadline(time.Now().Add(time.Second))
		_, first := conn.Write(make([]byte, 2*memCapacity))
		_ = conn.SetWriteDeadline(time.Time{})
		if n, second := conn.Write(secretText); first == nil || n != 0 || !errors.Is(second, first) {
			t.Errorf("after %v, %d bytes were written: %v", first, n, second)
		}
	})
}
