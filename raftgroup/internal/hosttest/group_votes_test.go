package hosttest_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// TestElectionOnSlowDisks: the candidate's write and then the voters' take longer than any election time-out.
func TestElectionOnSlowDisks(t *testing.T) {
	t.Parallel()
	for _, sync := range []time.Duration{1050 * time.Millisecond, 3 * time.Second, 10 * time.Second} {
		for name, slow := range map[string][]int{"both": {0, 1}, "the first": {0}, "the second": {1}} {
			t.Run(fmt.Sprint(sync, " on ", name), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) { electOnSlowDisks(t, sync, slow) })
			})
		}
	}
}

// electOnSlowDisks cuts a leader off, while each write takes that long on some of the other two nodes.
func electOnSlowDisks(t *testing.T, sync time.Duration, slow []int) {
	c := rig.New(t, 3, 1)
	logs := make(map[id.Node]*pacedLog)
	c.Tune = func(cfg *raftgroup.Config) {
		l := &pacedLog{LogStore: cfg.Log, rate: 1 << 30}
		cfg.Log, logs[cfg.Node] = l, l
	}
	s := c.Born(rig.Structure(7), 3, api.Options{})
	first, others := awaitLeader(c, s)
	time.Sleep(time.Second) // all have written the leader's first entry
	for _, i := range slow {
		l := logs[others[i].ID]
		l.mu.Lock()
		l.sync = sync
		l.mu.Unlock()
	}
	for _, n := range others {
		c.Net.Cut(first.ID, n.ID)
	}
	began := time.Now()
	c.Wait(100*sync, "another leader", func() bool { return leads(others[0], s) || leads(others[1], s) })
	t.Log("after", time.Since(began))
}
