package hosttest_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// TestTermBehindAFetchedSnapshot: a replica that starts behind a snapshot which it has fetched by itself
// has heard of no leader since. Raft would tell one of an earlier term that it has all up to there, though
// that one's entries are others.
func TestTermBehindAFetchedSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRotten(t, api.Options{SnapshotEntries: 20})
		status := func(n *rig.Node) api.GroupStatus { st, _ := n.Host.GroupStatus(rig.Structure(9)); return st }
		for range 40 {
			r.propose(1)
		}
		r.Wait(time.Minute, "a snapshot", func() bool { return status(r.victim).Snapshot.Index > 0 })
		r.propose(5)
		old := status(r.victim)
		r.loseSnapshots()
		r.victim.Stop()
		for range 2 { // the last but one is kept
			held := status(r.leader).Applied
			r.Wait(time.Minute, "a newer snapshot", func() bool {
				r.propose(1)
				return min(status(r.leader).Snapshot.Index, status(r.Nodes[1]).Snapshot.Index) > held
			})
		}
		r.StopAll()
		tune := r.Tune
		r.Tune = func(cfg *raftgroup.Config) { // calls reach the victim, and no messages
			deaf := &lossyNet{Network: cfg.Network}
			deaf.loses.Store(&r.victim.ID)
			cfg.Network = deaf
			tune(cfg)
		}
		r.leader.Start()
		r.Nodes[1].Start()
		r.Wait(time.Minute, "another term", func() bool { return min(status(r.leader).Term, status(r.Nodes[1]).Term) > old.Term })
		r.victim.Start()
		r.Wait(time.Minute, "it to start behind one", func() bool { return status(r.victim).Applied > old.Applied })
		if st := status(r.victim); st.Term <= old.Term {
			t.Errorf("term %d, its snapshot may have been committed in %d", st.Term, status(r.leader).Term)
		}
		panicInStep(r.leader.Host, rig.Structure(9)) // one that has stopped is asked, too, and answers from its status
		r.Wait(time.Minute, "it to stop", func() bool { return status(r.leader).Failed })
		if st := status(r.leader); st.Term <= old.Term {
			t.Errorf("a replica that has stopped tells %s in term %d", st.Snapshot, st.Term)
		}
	})
}
