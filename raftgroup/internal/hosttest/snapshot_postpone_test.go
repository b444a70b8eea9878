package hosttest_test

import (
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// A large state that is being overwritten gets its next snapshot after a log of twice its size, unless the
// writes pause or disk space is short.
func TestBusyLargeStatePostponesItsSnapshot(t *testing.T) {
	long.Only(t)
	t.Parallel()
	const (
		steps = 160
		state = steps * pileStep
		pause = 200 * time.Millisecond // per MiB, which is slow enough for reclaiming to be due too
	)
	for _, until := range []string{"the log is long", "the writes pause", "space is short"} {
		inBubble(t, until, func(t *testing.T) {
			c := rig.New(t, 1, 1)
			c.Tune = func(cfg *raftgroup.Config) { cfg.ReclaimBytes = 0 } // the default, which the rig turns off
			n := c.Nodes[0]
			p := openPile(t, n, c.Born(rig.Structure(1), 1, api.Options{Voters: 1}))
			p.overwrite(t, 4<<20, 0, 0)
			p.shrink(t, steps)
			n.Host.RequestSnapshots()
			c.Wait(time.Minute, "the first snapshot", func() bool { return heldSnapshot(n) > 0 })
			first := heldSnapshot(n)

			p.overwrite(t, 2*state-6<<20, steps, pause)
			if heldSnapshot(n) != first {
				t.Fatal("the state was written again after a log of less than twice its size")
			}
			switch until {
			case "the log is long":
				p.overwrite(t, 7<<20, steps, pause)
			case "space is short":
				n.FS.SetCapacity(n.FS.Used() + 2*int64(n.Log.Reserve()) + 2*state)
			}
			for deadline := time.Now().Add(10 * time.Second); heldSnapshot(n) == first; time.Sleep(pause) {
				if time.Now().After(deadline) {
					t.Fatal("no snapshot follows")
				}
				if until != "the writes pause" {
					p.shrink(t, steps)
				}
			}
		})
	}
}
