package hosttest_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// TestTroubles has faults of which no replica's status tells: the only voter leads through all of them.
func TestTroubles(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		goesOn := make(chan struct{})
		stuck := &actor{apply: func(uint64, [][]byte) []any { <-goesOn; panic("a test has it panic") }}
		c, s, sub := act(t, 1, api.SubscriptionConfig{Machine: stuck}, api.Options{})
		n := c.Nodes[0]
		want := func(what string, troubles raftgroup.Troubles) {
			t.Helper()
			c.Wait(time.Minute, what, func() bool { return n.Host.Troubles() == troubles })
		}
		want("none", raftgroup.Troubles{})
		if err := sub.Send(t.Context(), []byte("x")); err != nil {
			t.Fatal(err)
		}
		want("a slow consumer", raftgroup.Troubles{SlowConsumers: 1})
		close(goesOn)
		want("a failed state machine", raftgroup.Troubles{SlowConsumers: 1, Broken: 1})
		j := subscribe(t, n, api.SubscriptionConfig{Structure: s})
		subscribe(t, n, api.SubscriptionConfig{Structure: rig.Structure(8)})
		want("a structure without a replica", raftgroup.Troubles{SlowConsumers: 1, Waiting: 1})

		works := make(chan struct{})
		n.FS.SetFault(func(op memfs.Op, _ string, _, _ int64) error {
			if op == memfs.OpSync {
				<-works
			}
			return nil
		})
		j.propose("a", 1)
		c.Wait(time.Minute, "a disk that hangs", func() bool { return n.Host.Troubles().LogWait > 30*time.Second })
		close(works)
		c.Wait(time.Minute, "a disk that works", func() bool { return n.Host.Troubles().LogWait == 0 })
	})
}
