package gossip

import (
	"bytes"
	"context"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/security"
)

func startAt(t *testing.T, n int, stage security.Stage) *Gossip {
	c := keyed(n)
	if c.Security.Key = stage; stage == security.Off {
		c.Key = nil
	}
	g := start(t, c)
	g.Found(testCluster(1))
	return g
}

// A request and its answer both arrive, over TCP and over UDP, exactly if the stages are adjacent.
func TestEveryPairOfKeyStages(t *testing.T) {
	t.Parallel()
	for a := range security.Required + 1 {
		for b := range security.Required + 1 {
			t.Run(string([]byte{'0' + byte(a), '0' + byte(b)}), func(t *testing.T) {
				t.Parallel()
				from, to := startAt(t, 0, a), startAt(t, 1, b)
				adjacent := max(a, b)-min(a, b) <= 1
				if _, err := from.scoutAs(t.Context(), addressOf(to), true); (err == nil) != adjacent {
					t.Fatalf("stream: %v", err)
				}
				ping := func() bool {
					_, err := from.list.Load().Ping(to.name, net.UDPAddrFromAddrPort(to.address()))
					return err == nil
				}
				answered := ping()
				for deadline := time.Now().Add(patience); adjacent && !answered && time.Now().Before(deadline); {
					answered = ping()
				}
				if answered != adjacent {
					t.Errorf("packet answered: %t", answered)
				}
			})
		}
	}
}

// A node decides at the end of its JoinTimeout whether a peer has refused it, when its last contact has just been cut short.
func TestOtherKeyOutlastsAnInterruptedContact(t *testing.T) {
	t.Parallel()
	from, to := startAt(t, 0, security.Required), startAt(t, 1, security.Off)
	expired, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	for _, ctx := range []context.Context{t.Context(), expired} {
		if _, err := from.contact(ctx, addressOf(to), to.address()); err == nil || !from.conflicts.has(OtherKey) {
			t.Fatalf("after the error %v, the conflicts are %v", err, from.Conflicts())
		}
	}
}

func TestReplaceKeys(t *testing.T) {
	t.Parallel()
	g := startAt(t, 0, security.Required)
	a, b, c := g.config.Key, bytes.Repeat([]byte{1}, 32), bytes.Repeat([]byte{2}, 24)
	for _, ring := range [][][]byte{{a, b, c}, {b, a, c}, {b, c}, {a}} {
		if err := g.ReplaceKeys(ring[0], ring[1:]); err != nil || !slices.EqualFunc(g.keys.GetKeys(), ring, bytes.Equal) {
			t.Errorf("got %x, want %x: %v", g.keys.GetKeys(), ring, err)
		}
	}
	if g.ReplaceKeys(nil, nil) == nil || startAt(t, 1, security.Off).ReplaceKeys(a, nil) == nil {
		t.Error("encryption was turned off or on")
	}
}
