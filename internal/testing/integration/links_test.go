//go:build system

package integration

import (
	"context"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
)

// The route changes 1.7 to 2.7 s after the cut, and no handshake follows. Puts travel as messages, and gets as calls.
func TestCutLinkNeedsNoSecondHandshake(t *testing.T) {
	t.Parallel()
	securedSites(t, func(t *testing.T, c *virtual.Cluster) {
		modelrig.Must(kv.Open[int](t.Context(), c.Node(0), "m", kv.WithPlacement(copycat.WithPreferredDataCenter("dc1"))))(t)
		m := modelrig.Must(kv.Open[int](t.Context(), c.Node(1), "m"))(t)
		modelrig.Must(m.Put(t.Context(), "k", 0))(t)
		time.AfterFunc(5*time.Second, func() { c.Cut(0, 1) })
		puts := longestCall(t, func(ctx context.Context) error { _, err := m.Put(ctx, "k", 1); return err })
		gets := longestCall(t, func(ctx context.Context) error { _, err := m.Get(ctx, "k"); return err })
		if put, get := <-puts, <-gets; max(put, get) > 3100*time.Millisecond {
			t.Errorf("a put took %v, and a get %v", put, get)
		}
	})
}

// longestCall repeats a call for ten seconds, and then delivers the longest time that one took.
func longestCall(t *testing.T, call func(context.Context) error) <-chan time.Duration {
	result := make(chan time.Duration, 1)
	go func() {
		var longest time.Duration
		for end := time.Now().Add(10 * time.Second); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
			began := time.Now()
			if err := call(t.Context()); err != nil {
				t.Error(err)
			}
			longest = max(longest, time.Since(began))
		}
		result <- longest
	}()
	return result
}

// A firewall forgets all flows, and with them the spares over which the followers would elect a leader.
func TestFailoverOverDeadSpares(t *testing.T) {
	t.Parallel()
	securedSites(t, func(t *testing.T, c *virtual.Cluster) {
		structure := copycat.NamedID("changes")
		if err := c.Node(0).CreateDataStructure(t.Context(), structure, copycat.WithPreferredDataCenter("dc1")); err != nil {
			t.Fatal(err)
		}
		propose, commits, _, _, err := c.Node(1).SubscribeToDataStructure(structure, func() ([]byte, error) { return []byte{1}, nil })
		if err != nil {
			t.Fatal(err)
		}
		commit := func(context.Context) error {
			propose <- []byte{1}
			<-commits
			return nil
		}
		time.Sleep(70 * time.Second) // the followers' connections become spares
		time.AfterFunc(5*time.Second, c.Net.Stall)
		if pause := <-longestCall(t, commit); pause > 1500*time.Millisecond {
			t.Errorf("a change took %v", pause)
		}
	})
}
