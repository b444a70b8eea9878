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

// A writer offers more than the disks take, while snapshots of a large state are made and sent. Its window
// holds several election timeouts' worth of writes.
func TestOverloadSlowsTheWriterAndKeepsTheLeader(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	const (
		disk    = 4 << 20  // bytes a second
		window  = 32 << 20 // the default
		state   = 2 * disk
		change  = 64 << 10
		seconds = 10
	)
	for name, writer := range map[string]int{"at the leader": 0, "at a follower": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := rig.New(t, 3, 1)
				c.Net.KeepOrder()
				c.Tune = func(cfg *raftgroup.Config) {
					cfg.Log, cfg.SnapshotBandwidth = &pacedLog{LogStore: cfg.Log, rate: disk}, 2*disk
				}
				// Without the preference, the leader would transfer leadership to the writer's data center.
				s := c.Born(rig.Structure(9), 3, api.Options{SnapshotBytes: state, PreferredDataCenter: c.Nodes[0].DataCenter})
				leader, _ := awaitLeader(c, s)
				before, _ := leader.Host.GroupStatus(s)
				b := newBulky(t, c.Nodes[writer], s, state)
				sent := 0
				for began := time.Now(); time.Since(began) < seconds*time.Second; sent += change {
					b.sub.Propose() <- make([]byte, change)
				}
				if least, most := window+seconds*disk*3/4, seconds*disk+window+disk; sent < least || sent > most {
					t.Errorf("the writer has sent %d bytes, want %d to %d", sent, least, most)
				}
				for _, n := range c.Nodes {
					c.Wait(time.Minute, "all changes and a snapshot", func() bool {
						st, _ := n.Host.GroupStatus(s)
						return st.Commits == uint64(sent/change) && st.Snapshot.Index > 0
					})
					if st, _ := n.Host.GroupStatus(s); st.Term != before.Term {
						t.Errorf("node %s is in term %d, want %d", n.ID, st.Term, before.Term)
					}
				}
			})
		})
	}
}
