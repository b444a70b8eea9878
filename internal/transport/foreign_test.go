package transport

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/sys/oneport"
)

// headerConn waits in RemoteAddr until something was read, as a wrapper for the PROXY protocol waits for its header.
type headerConn struct {
	net.Conn
	read    context.Context
	hasRead context.CancelFunc
}

func (c headerConn) Read(b []byte) (int, error) { defer c.hasRead(); return c.Conn.Read(b) }
func (c headerConn) RemoteAddr() net.Addr       { <-c.read.Done(); return c.Conn.RemoteAddr() }

type headerListener struct{ net.Listener }

func (l headerListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	read, hasRead := context.WithCancel(context.Background())
	return headerConn{c, read, hasRead}, err
}

func TestSilentClientBlocksNoOtherConnection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := memCluster(t, newMemNetwork())
		cfg := c.config(2, newRecorder())
		port := programsPort(t, cfg.Network, hostOf(nodeID(2))+":0")
		cfg.Network, port.Listener = port, headerListener{port.Listener}
		a, b := c.start(c.config(1, newRecorder())), c.start(cfg)
		if _, err := a.cfg.Network.Dial(t.Context(), b.Addr().String()); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		callSoon(t, a, 2)
		if closeTransport(t, b); time.Since(began) > time.Second {
			t.Errorf("a call and Close took %v", time.Since(began))
		}
	})
}

func TestOnlyThePeersOwnRefusalIsErrRefused(t *testing.T) {
	t.Parallel()
	const peer = "192.0.2.1:7"
	refusedBy := func(op, address string) error {
		return &net.OpError{Op: op, Addr: net.TCPAddrFromAddrPort(netip.MustParseAddrPort(address)), Err: syscall.ECONNREFUSED}
	}
	for refusal, isPeers := range map[error]bool{
		refusedBy("dial", peer): true, refusedBy("dial", "192.0.2.9:1080"): false, refusedBy("socks connect", peer): false, syscall.ECONNREFUSED: false,
	} {
		synctest.Test(t, func(t *testing.T) {
			c := memCluster(t, newMemNetwork())
			cfg := c.config(1, newRecorder())
			cfg.Network = &oneport.Port{Single: true, Listener: programsPort(t, cfg.Network, hostOf(nodeID(1))+":0").Listener,
				Dialer: func(context.Context, string, string) (net.Conn, error) { return nil, refusal }}
			c.locate(nodeID(2), peer)
			if _, err := c.start(cfg).Call(t.Context(), nodeID(2), 1, nil); !errors.Is(err, ErrPeerDown) || errors.Is(err, ErrRefused) != isPeers {
				t.Errorf("%v: got %v", refusal, err)
			}
		})
	}
}

// The checks of a link give up sooner than a name server does.
func TestLookupThatOutlastsItsCallerIsNotRepeated(t *testing.T) {
	t.Parallel()
	for limit, wantsFallback := range map[time.Duration]bool{2 * time.Second: true, 10 * time.Millisecond: false} {
		synctest.Test(t, func(t *testing.T) {
			c := memCluster(t, newMemNetwork())
			cfg := c.config(1, newRecorder())
			cfg.Network = deadNameServer{cfg.Network, new(atomic.Int32)}
			cfg.Resolve, cfg.LastSeen = func(id.Node) (string, bool) { return "name:1", true }, c.resolve
			a := c.start(cfg)
			c.start(c.config(2, newRecorder()))
			introduce := func() error {
				ctx, cancel := context.WithTimeout(t.Context(), limit)
				defer cancel()
				return a.Introduce(ctx, nodeID(2))
			}
			if first, second := introduce(), introduce(); first == nil || (second == nil) != wantsFallback {
				t.Errorf("within %v: first %v, then %v", limit, first, second)
			}
		})
	}
}

func TestLogNamesAnotherProtocol(t *testing.T) {
	t.Parallel()
	secured := testTLS(t)
	for _, certified := range []bool{false, true} {
		for sent, want := range map[string]string{"GET / HTTP/1.1\r\n\r\n": "begins with HTTP", "PROXY TCP4 192.0.2.1": "PROXY protocol"} {
			synctest.Test(t, func(t *testing.T) {
				c := memCluster(t, newMemNetwork())
				var log bytes.Buffer
				cfg := c.config(1, newRecorder())
				if cfg.Logger = slog.New(slog.NewTextHandler(&log, nil)); certified {
					cfg.TLS = secured
				}
				a := c.start(cfg)
				conn, err := c.network(nodeID(2)).Dial(t.Context(), a.Addr().String())
				if err != nil {
					t.Fatal(err)
				}
				_, _ = io.WriteString(conn, sent)
				_, _ = io.Copy(io.Discard, conn) // until the node hangs up
				if closeTransport(t, a); !strings.Contains(log.String(), want) {
					t.Errorf("%q, with certificates %v: logged %q", sent, certified, &log)
				}
			})
		}
	}
}
