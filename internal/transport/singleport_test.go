package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"

	"github.com/copycat-replication/copycat/internal/sys/oneport"
)

// awkward is a program's connection that cannot be a map key, and has no address.
type awkward struct {
	net.Conn
	_ []byte
}

func (awkward) RemoteAddr() net.Addr { return nil }
func (c awkward) NetConn() net.Conn  { return c.Conn }

type awkwardListener struct{ net.Listener }

func (l awkwardListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return awkward{Conn: c}, err
}

// programsPort is a single port on a program's own listener and dialer.
func programsPort(t *testing.T, on Network, address string) *oneport.Port {
	l, err := on.Listen(address)
	if err != nil {
		t.Fatal(err)
	}
	return &oneport.Port{Single: true, Listener: awkwardListener{l}, Dialer: func(ctx context.Context, _, address string) (net.Conn, error) {
		c, err := on.Dial(ctx, address)
		return awkward{Conn: c}, err
	}}
}

func TestSinglePortWithTLS(t *testing.T) {
	t.Parallel()
	c, secured := tcpCluster(t), testTLS(t)
	var ports [2]*oneport.Port
	var nodes [2]*Transport
	for i := range nodes {
		cfg := c.config(byte(i+1), newRecorder())
		ports[i] = programsPort(t, tcp{}, "127.0.0.1:0")
		cfg.Network, cfg.TLS = ports[i], secured
		nodes[i] = c.start(cfg)
	}
	callSoon(t, nodes[0], 2)
	dial := func() net.Conn {
		raw, err := tcp{}.Dial(t.Context(), nodes[1].Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { closeQuietly(raw) })
		return raw
	}
	routed := func() net.Conn {
		inner, err := oneport.Route(t.Context(), dial(), "a.test")
		if err != nil {
			t.Fatal(err)
		}
		return inner
	}
	me := &identity{cluster: clusterID(1), node: nodeID(3), incarnation: 1}
	for name, conn := range map[string]net.Conn{"plain": dial(), "gossip's TLS": routed(), "no certificate": tls.Client(dial(), &tls.Config{InsecureSkipVerify: true})} {
		if _, err := me.dialHandshake(conn, nodeID(2), purposeCalls, 0); err == nil {
			t.Errorf("%s: the handshake succeeds", name)
		}
	}
	if _, err := routed().Write([]byte("\xf4gossip")); err != nil {
		t.Fatal(err)
	}
	l, _ := ports[1].Listen("")
	stream, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer closeQuietly(stream)
	if got, err := io.ReadAll(io.LimitReader(stream, 7)); string(got) != "\xf4gossip" {
		t.Errorf("gossip reads %q, %v", got, err)
	}
}

func TestSocketIsFoundUnderWrappers(t *testing.T) {
	t.Parallel()
	p := singlePort{programsPort(t, tcp{}, "127.0.0.1:0")}
	defer closeQuietly(p.Listener)
	c, err := p.Dial(t.Context(), p.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer closeQuietly(c)
	if _, found := socketOf(c); !found {
		t.Error("no socket")
	}
	if _, found := socketOf(struct{ net.Conn }{c}); found {
		t.Error("a socket under a wrapper that hides it")
	}
}

// The remote address of the program's connections leads nowhere, so the original is probed under the name that was dialed.
func TestCopyIsRefusedThroughTheProgramsDialer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := &twins{network: newMemNetwork()}
		w.cluster = memCluster(t, w.network)
		cfg := w.config(1, newRecorder())
		cfg.Network = programsPort(t, cfg.Network, hostOf(nodeID(1))+":0")
		w.peer = w.start(cfg)
		w.process("home", 5)
		w.locate(nodeID(2), "home:7000")
		callSoon(t, w.peer, 2)
		w.locate(nodeID(2), "away:7000")
		if err := w.process("away", 6).Introduce(t.Context(), nodeID(1)); !errors.Is(err, ErrDuplicateNode) {
			t.Errorf("the copy's introduction: %v", err)
		}
	})
}
