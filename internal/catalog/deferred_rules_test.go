package catalog_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// Genesis passes on the optional method by which a member tells a deferred voter what to start from.
func (e deadlyEngine) Genesis(g id.Group) (api.Genesis, bool) {
	return e.Engine.(interface {
		Genesis(id.Group) (api.Genesis, bool)
	}).Genesis(g)
}

// startIgnoringUnhosted starts a node on which Raft's messages create no deferred voter.
func (w *world) startIgnoringUnhosted(node int) {
	tune := w.c.Tune
	w.c.Tune = func(cfg *raftgroup.Config) { tune(cfg); cfg.Unhosted = nil }
	w.c.Nodes[node].Start()
	w.c.Tune = tune
}

// Every replica must start from the initial options, or the same log gives different states. The catalog's record
// has the newer ones by the time the deferred voter's node returns.
func TestDeferredVoterStartsFromTheInitialOptions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := deferringWorld(t, 1)
		first, third := w.c.Nodes[0], w.c.Nodes[2]
		w.stop(2)
		rec := w.createOnAll()
		change := api.OptionsChange{Options: api.Options{SnapshotEntries: 77}, Fields: []api.Option{api.OptionSnapshotEntries}}
		if _, err := first.Host.Alter(t.Context(), rec.Structure, change); err != nil {
			t.Fatal(err)
		}
		w.c.Wait(time.Minute, "the new options in the catalog", func() bool {
			now, err := w.on(0).svc.Lookup(t.Context(), rec.Structure)
			return err == nil && now.Options.SnapshotEntries == change.Options.SnapshotEntries
		})
		want, _ := first.Host.Genesis(rec.Group())
		w.crash(0)
		w.startIgnoringUnhosted(2)
		time.Sleep(10 * time.Second) // virtual time, in which its catalog catches up
		w.on(2).svc.Unhosted(rec.Group())
		w.c.Wait(time.Minute, "a leader elected with the deferred voter", func() bool { return w.leads(rec.Group()) })
		if got, _ := third.Host.Genesis(rec.Group()); got.Options.SnapshotEntries != want.Options.SnapshotEntries {
			t.Errorf("the voter started from %+v, and the others from %+v", got.Options, want.Options)
		}
	})
}

// The far node answers, so the creator could prepare its voter. That voter would have no claim, and after a loss
// its node would create it again, without its votes and log.
func TestLostFarVoterIsNotRecreated(t *testing.T) {
	runSites(t, "abc", func(t *testing.T, s *sites) {
		far := s.c.Nodes[2]
		s.stop(2)
		s.startIgnoringUnhosted(2) // a message that overtook the creator's request would lead to a claim by chance
		structure, _ := s.open(0, api.Options{})
		var st api.GroupStatus
		s.c.Wait(time.Minute, "a voter in c", func() bool {
			st, _ = far.Host.GroupStatus(structure)
			return st.Voter && st.Applied > 0
		})
		if err := far.Host.RemoveEnded(t.Context(), st.Group); err != nil {
			t.Fatal(err)
		}
		s.stop(2)
		far.Start()
		lost := st.Replica
		s.c.Wait(time.Minute, "a replica in c", func() (here bool) {
			st, here = far.Host.GroupStatus(structure)
			return here
		})
		if st.Replica == lost {
			t.Errorf("replica %d was created again", lost)
		}
	})
}
