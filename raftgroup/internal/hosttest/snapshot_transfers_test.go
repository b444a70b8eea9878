package hosttest_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// TestNextSnapshotAwaitsTransfers: a large snapshot takes minutes on its way to both followers. No other
// one is made meanwhile, until that would keep somebody's disk too full.
func TestNextSnapshotAwaitsTransfers(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	for _, until := range []string{"one follower has it", "the log is long", "room is short"} {
		t.Run(until, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				const state = 2 << 20
				c := rig.New(t, 3, 1)
				c.Net.KeepOrder() // a follower that has seen a gap waits for the log before it fetches
				c.Tune = func(cfg *raftgroup.Config) {
					cfg.CompactionBytes = 1 << 20
					switch cfg.Node {
					case c.Nodes[1].ID:
						cfg.SnapshotBandwidth = state / 60
					case c.Nodes[2].ID:
						cfg.SnapshotBandwidth = state / 240
					}
				}
				s := c.Born(rig.Structure(9), 3, api.Options{SnapshotBytes: state / 4})
				leader, _ := awaitLeader(c, s)
				held := func() uint64 { return leader.Host.Groups()[0].Snapshot.Index }
				b := newBulky(t, leader, s, state)
				b.write(state/4, time.Second)
				c.Wait(time.Minute, "a snapshot", func() bool { return held() > 0 })
				first := held()

				b.write(state/20, 20*time.Second)
				if held() != first {
					t.Fatal("another snapshot was made during the transfers")
				}
				limit := 5 * time.Second
				switch until {
				case "one follower has it":
					limit = time.Minute
				case "the log is long":
					b.write(state, 4*time.Second)
				case "room is short":
					leader.FS.SetCapacity(leader.FS.Used() + int64(leader.Log.Reserve()) + 4*state)
				}
				c.Wait(limit, "the next snapshot", func() bool { return held() > first })
			})
		})
	}
}
