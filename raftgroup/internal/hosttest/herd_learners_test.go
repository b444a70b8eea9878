package hosttest_test

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// fleet is a structure with a voter in each of three data centers, led in the first, and learners in the second.
type fleet struct {
	*rig.Cluster
	structure id.Structure
	leader    *rig.Node
	learners  []*rig.Node
	counts    map[id.Node]*traffic
}

func newFleet(t *testing.T, learners int, opt api.Options) *fleet {
	f := &fleet{Cluster: rig.New(t, 3, 1)}
	for range learners {
		f.learners = append(f.learners, f.Add("dc2"))
	}
	f.Tune = func(cfg *raftgroup.Config) {
		cfg.ReplaceAfter, cfg.Logger = 24*time.Hour, slog.New(slog.DiscardHandler)
	}
	f.counts, f.leader, opt.PreferredDataCenter = countTraffic(f.Cluster), f.Nodes[0], "dc1"
	f.Net.KeepOrder()
	f.structure = f.Born(rig.Structure(1), 3, opt)
	for _, n := range f.learners {
		if err := n.Host.Join(f.structure, f.leader.ID); err != nil {
			t.Fatal(err)
		}
		f.Wait(time.Minute, "a learner more", func() bool { return holds(n, f.structure) })
	}
	return f
}

// direct has so many changes of 1,000 bytes proposed, a pause apart, and tells which share of them the last
// learner got from the leader itself.
func (f *fleet) direct(l *ledger, many int, pause time.Duration) float64 {
	const size = 1000
	last, before := f.learners[len(f.learners)-1], l.count()
	f.counts[last.ID].since(f.leader.ID)
	for i := range many {
		if err := l.sub.Send(context.Background(), fmt.Appendf(nil, "%0*d", size, before+i)); err != nil {
			f.T.Fatal(err)
		}
		time.Sleep(pause) // the pace of the load
	}
	f.Wait(time.Minute, "all of it", func() bool { return last.Host.Groups()[0].Commits == uint64(before+many) })
	return float64(f.counts[last.ID].since(f.leader.ID)) / float64(size*many)
}

// TestRelayThatIsCutOff: the voter of a data center does not hear the leader. One of the learners there takes over.
func TestRelayThatIsCutOff(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 3, api.Options{})
		l := newLedger(t).subscribe(f.leader, f.structure)
		f.Net.Cut(f.leader.ID, f.Nodes[1].ID)
		f.direct(l, 60, time.Second)
		if share := f.direct(l, 100, 10*time.Millisecond); share > 0.25 {
			t.Errorf("%.2f came from afar", share)
		}
	})
}

// TestReadsOfLearnersSpareTheOthers: the leader asks its voters whether it still leads, and not 200 learners
// for each read of each of them.
func TestReadsOfLearnersSpareTheOthers(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 2, api.Options{})
		reader, other := newLedger(t).subscribe(f.learners[0], f.structure), f.counts[f.learners[1].ID]
		read := func(n int) {
			for range n {
				if err := reader.sub.ReadBarrier(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
		}
		read(1)
		f.Wait(time.Minute, "the reader's session at the other one", func() bool { return f.learners[1].Host.Groups()[0].Sessions == 1 })
		other.since(f.leader.ID)
		const reads = 1000
		if read(reads); other.since(f.leader.ID) > 5*reads {
			t.Error("a learner hears of the reads of another one")
		}
	})
}

// TestLearnersWakeNoLearners: they have no connections with one another, and would make 40,000 during an election.
func TestLearnersWakeNoLearners(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 2, api.Options{})
		one, other := f.learners[0], f.learners[1]
		newLedger(t).subscribe(one, f.structure) // else they are about to be removed, and nobody rests
		newLedger(t).subscribe(other, f.structure)
		f.Wait(time.Minute, "rest", func() bool { return one.Host.Groups()[0].Quiet && other.Host.Groups()[0].Quiet })
		f.leader.Stop()
		f.Wait(time.Minute, "another leader", func() bool {
			st := other.Host.Groups()[0]
			return st.Leader != 0 && st.LeaderNode != f.leader.ID
		})
		if n := f.counts[other.ID].since(one.ID); n > 0 {
			t.Errorf("%d bytes from one learner to the other", n)
		}
	})
}

// TestSilentLearnersMakeNoSnapshots: the oldest sessions are of nodes that do not hear the leader. They are not
// asked one after the other, each with twice the time.
func TestSilentLearnersMakeNoSnapshots(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const due = 50
		f := newFleet(t, 4, api.Options{SnapshotEntries: due})
		var last *journal
		for i, n := range f.learners {
			last = subscribe(t, n, api.SubscriptionConfig{Structure: f.structure})
			f.Wait(time.Minute, "its session", func() bool { return f.leader.Host.Groups()[0].Sessions == i+1 })
		}
		for _, n := range f.learners[:3] {
			f.Net.Cut(f.leader.ID, n.ID)
			f.Net.Cut(f.Nodes[1].ID, n.ID)
		}
		last.propose("a", 1)
		time.Sleep(10 * time.Second) // they are silent for twice as long as makes a member unwell
		last.propose("b", due)
		f.Wait(10*time.Second, "a snapshot", func() bool { return f.leader.Host.Groups()[0].Snapshot.Index > 0 })
	})
}
