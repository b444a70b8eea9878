package raftgroup_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/rig"
	"github.com/copycat-replication/copycat/raftgroup"
)

// TestElectionOnSlowDisks: the candidate's write and then the voters' take longer than any election time-out.
func TestElectionOnSlowDisks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 1)
		var logs []*pacedLog
		c.Tune = func(cfg *raftgroup.Config) {
			l := &pacedLog{LogStore: cfg.Log, rate: 1 << 30}
			cfg.Log, logs = l, append(logs, l)
		}
		s := c.Born(rig.Structure(7), 3, raftgroup.Options{})
		first, others := awaitLeader(c, s)
		time.Sleep(time.Second) // all have written the leader's first entry
		for _, l := range logs {
			l.mu.Lock()
			l.sync = 1050 * time.Millisecond
			l.mu.Unlock()
		}
		for _, n := range others {
			c.Net.Cut(first.ID, n.ID)
		}
		c.Wait(10*time.Minute, "another leader", func() bool { return leads(others[0], s) || leads(others[1], s) })
	})
}
