package hosttest_test

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// Only the third of five voters reaches a majority, and it needs the second. Raft keeps a timeout for the whole term,
// so in one group of ten the pre-votes of those two cross in every round.
func TestVoterThatCannotWinYieldsATie(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const groups = 60
		c := rig.New(t, 5, 1)
		c.Tune = func(cfg *raftgroup.Config) {
			cfg.Logger, cfg.BalanceAfter = slog.New(slog.DiscardHandler), time.Hour
		}
		c.Net.KeepOrder()
		c.StartAll()
		for i := range uint64(groups) {
			c.Born(rig.Structure(i+1), 5, api.Options{})
		}
		leadsAll := func(n *rig.Node) bool {
			for i := range uint64(groups) {
				if !leads(n, rig.Structure(i+1)) {
					return false
				}
			}
			return true
		}
		c.Wait(10*time.Second, "the first leaders", func() bool { return leadsAll(c.Nodes[0]) })
		time.Sleep(500 * time.Millisecond) // all logs become equal

		for _, from := range c.Nodes {
			for _, to := range c.Nodes {
				isEnd := func(n *rig.Node) bool { return n == c.Nodes[0] || n == c.Nodes[4] }
				if from != to && (isEnd(from) || isEnd(to) || from != c.Nodes[2] && to != c.Nodes[2]) {
					c.Net.Cut(from.ID, to.ID)
				}
			}
		}
		c.Wait(15*time.Second, "the third voter leads every group", func() bool { return leadsAll(c.Nodes[2]) })
	})
}
