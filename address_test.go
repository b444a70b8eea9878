package copycat

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"

	"github.com/copycat-replication/copycat/internal/vfs"
)

// TestListenOnPort: a port that was chosen freely is taken again, and replaced
// by another if somebody else has it; a configured one is not replaced.
func TestListenOnPort(t *testing.T) {
	t.Parallel()
	inUse := fmt.Errorf("port: %w", ErrAddressInUse)
	var tried []int
	taken := func(ports ...int) func(int) error {
		tried = nil
		return func(port int) error {
			tried = append(tried, port)
			for _, p := range ports {
				if p == port {
					return inUse
				}
			}
			return nil
		}
	}
	if err := listenOnPort(0, 20000, taken()); err != nil || len(tried) != 1 || tried[0] != 20000 {
		t.Errorf("%v, tried %v: not the port of before", err, tried)
	}
	if err := listenOnPort(0, 20000, taken(20000)); err != nil || len(tried) != 2 || tried[1] == 20000 {
		t.Errorf("%v, tried %v: not another one", err, tried)
	}
	if p := tried[1]; p < lowestFreePort || p > highestFreePort {
		t.Errorf("chose %d", p)
	}
	if err := listenOnPort(20000, 0, taken(20000)); !errors.Is(err, ErrAddressInUse) || len(tried) != 1 {
		t.Errorf("%v, tried %v: a configured port was replaced", err, tried)
	}
	broken := errors.New("broken")
	if err := listenOnPort(0, 0, func(int) error { return broken }); !errors.Is(err, broken) {
		t.Errorf("%v, want the error itself", err)
	}
}

// TestOwnAddress: all nodes of a cluster take the same kind of address, whatever order their
// machines give those of a name in, and a name that is not known yet is waited for.
func TestOwnAddress(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		found []string
		fails int // so many times before
		bind  string
		want  string
	}{
		{[]string{"::1", "127.0.0.1"}, 0, "", "127.0.0.1"},
		{[]string{"127.0.0.1", "::1"}, 3, "", "127.0.0.1"},
		{[]string{"fd00::1", "fd00::2"}, 0, "", "fd00::1"},
		{[]string{"fd00::1", "10.0.0.1"}, 0, "0.0.0.0", "10.0.0.1"},
		{[]string{"10.0.0.1", "fd00::1"}, 0, "fd00::1", "fd00::1"},
		{nil, 1000, "", ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := &node{cfg: (&Config{Hostname: "pod-0.service", BindAddress: c.bind}).withDefaults(), log: slog.New(slog.DiscardHandler), ctx: t.Context()}
			unknown, asked := errors.New("no such host"), 0
			n.env.lookup = func(context.Context, string) ([]string, error) {
				if asked++; asked <= c.fails {
					return nil, unknown
				}
				return c.found, nil
			}
			if got, err := n.ownAddress(); got != c.want || c.want == "" && !errors.Is(err, unknown) {
				t.Errorf("%v after %d failures: %q, %v", c.found, c.fails, got, err)
			}
		})
	}
}

// TestHostnameResolvesOnce: a name that is new is known to one name server and not yet to
// another. Once found it is not looked up again to start.
func TestHostnameResolvesOnce(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t, "dc")
	own := cfg.Hostname
	cfg.Hostname = "pod-0.invalid"
	n, err := newNode(cfg, environment{fs: vfs.OS{}, lookup: func(context.Context, string) ([]string, error) { return []string{own}, nil }})
	if err != nil {
		t.Fatal(err)
	}
	n.Shutdown()
}

// TestHostnameOfThisMachineAlone: Debian's /etc/hosts gives a machine's own name a loopback
// address. Such a node can have peers on this machine only.
func TestHostnameOfThisMachineAlone(t *testing.T) {
	t.Parallel()
	hosts := map[string]string{"db1": "127.0.1.1", "db2": "198.51.100.2", "localhost": "127.0.0.1"}
	for _, c := range []struct {
		host, peer string
		fine       bool
	}{
		{"db1", "db2:1", false}, {"db1", "localhost:1", true}, {"db1", "db3:1", true}, {"db2", "db2:1", true},
	} {
		cfg := (&Config{Hostname: c.host, PeersToContact: []string{c.peer}}).withDefaults()
		n := &node{cfg: cfg, log: cfg.Logger, ctx: t.Context()}
		n.env.lookup = func(_ context.Context, host string) ([]string, error) {
			if hosts[host] == "" {
				return nil, errors.New("no such host")
			}
			return []string{hosts[host]}, nil
		}
		if _, err := n.findAddress(); (err == nil) != c.fine || err != nil && !errors.Is(err, ErrConfig) {
			t.Errorf("%s with the peer %s: %v", c.host, c.peer, err)
		}
	}
}

// onLowPort listens on a free port below those of outgoing connections: of
// those, one that is given back may be somebody's connection a moment later.
func onLowPort[T any](host string, listen func(address string) (T, error)) (l T, err error) {
	err = listenOnPort(0, 0, func(port int) error {
		if l, err = listen(fmt.Sprintf("%s:%d", host, port)); err != nil {
			return fmt.Errorf("%w: %w", ErrAddressInUse, err)
		}
		return nil
	})
	return l, err
}

// freePort finds a port that is free over TCP.
func freePort(t testing.TB, host string) int {
	t.Helper()
	l, err := onLowPort(host, func(a string) (net.Listener, error) { return net.Listen("tcp", a) })
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return l.Addr().(*net.TCPAddr).Port
}

// mustBeFree binds an address over TCP and UDP.
func mustBeFree(t testing.TB, address string) {
	t.Helper()
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Errorf("port is not free: %v", err)
		return
	}
	defer l.Close()
	p, err := net.ListenPacket("udp", address)
	if err != nil {
		t.Errorf("port is not free: %v", err)
		return
	}
	defer p.Close()
}
