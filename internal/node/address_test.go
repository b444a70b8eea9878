package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/node/config/nodeconfig"
)

// TestListenOnPort: a port that was chosen freely is taken again, and replaced
// by another if somebody else has it; a configured one is not replaced.
func TestListenOnPort(t *testing.T) {
	t.Parallel()
	inUse := fmt.Errorf("port: %w", fault.ErrAddressInUse)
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
	if err := listenOnPort(20000, 0, taken(20000)); !errors.Is(err, fault.ErrAddressInUse) || len(tried) != 1 {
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
			n := &Node{config: (&nodeconfig.Config{Hostname: "pod-0.service", BindAddress: c.bind}).WithDefaults(), log: slog.New(slog.DiscardHandler), ctx: t.Context()}
			unknown, asked := errors.New("no such host"), 0
			n.env.Lookup = func(context.Context, string) ([]string, error) {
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
		cfg := (&nodeconfig.Config{Hostname: c.host, PeersToContact: []string{c.peer}}).WithDefaults()
		n := &Node{config: cfg, log: cfg.Logger, ctx: t.Context()}
		n.env.Lookup = func(_ context.Context, host string) ([]string, error) {
			if hosts[host] == "" {
				return nil, errors.New("no such host")
			}
			return []string{hosts[host]}, nil
		}
		if _, err := n.findAddress(); (err == nil) != c.fine || err != nil && !errors.Is(err, fault.ErrConfig) {
			t.Errorf("%s with the peer %s: %v", c.host, c.peer, err)
		}
	}
}

// A node with a single port advertises only its name, so what that means on its own machine does not matter.
func TestNamedNodeNeedsNoAddressOfItsOwn(t *testing.T) {
	t.Parallel()
	hosts := map[string]string{"db1": "127.0.1.1", "db2": "198.51.100.2", "localhost": "127.0.0.1"}
	for _, c := range []struct {
		host, bind string
		fine       bool
	}{
		{"db1", "0.0.0.0", true}, {"unresolved", "0.0.0.0", true}, {"db1", "", false}, {"localhost", "0.0.0.0", false},
	} {
		cfg := (&nodeconfig.Config{Hostname: c.host, BindAddress: c.bind, SinglePort: true, PeersToContact: []string{"db2:1"}}).WithDefaults()
		n := &Node{config: cfg, log: slog.New(slog.DiscardHandler), ctx: t.Context()}
		n.env.Lookup = func(_ context.Context, host string) ([]string, error) {
			if hosts[host] == "" {
				return nil, errors.New("no such host")
			}
			return []string{hosts[host]}, nil
		}
		if _, err := n.findAddress(); (err == nil) != c.fine {
			t.Errorf("%s, bound to %q: %v", c.host, c.bind, err)
		}
	}
}

// Debian maps a machine's own name to loopback, while other machines find the proxy in front of the node under it.
func TestNamedNodeWithPeersElsewhereNeedsAKey(t *testing.T) {
	t.Parallel()
	hosts := map[string]string{"db1": "127.0.1.1", "db2": "198.51.100.2", "neighbor": "127.0.0.2"}
	for peer, isRefused := range map[string]bool{"db2:1": true, "neighbor:1": false} {
		cfg := (&nodeconfig.Config{Hostname: "db1", BindAddress: "127.0.0.1", SinglePort: true, PeersToContact: []string{peer}}).WithDefaults()
		n := &Node{config: cfg, log: slog.New(slog.DiscardHandler), ctx: t.Context()}
		n.env.Lookup = func(_ context.Context, host string) ([]string, error) { return []string{hosts[host]}, nil }
		own, err := n.findAddress()
		if err != nil {
			t.Fatal(err)
		}
		err = n.closeWithoutKey(own)
		if (err != nil) != isRefused || isRefused && !strings.Contains(err.Error(), "copycat keygen") {
			t.Errorf("with the peer %s: %v", peer, err)
		}
	}
}
