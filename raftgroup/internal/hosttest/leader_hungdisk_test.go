package hosttest_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/wal"
)

// spared is a group of three with a fourth node that could take a voter's place.
type spared struct {
	*rig.Cluster
	structure id.Structure
	log       *faultyLog // of one of the three
	first     *journal
}

func newSpared(t *testing.T, faulty int, wrap func(api.Network) api.Network) *spared {
	s := &spared{Cluster: rig.New(t, 4, 1), structure: rig.Structure(9)}
	s.Tune = func(cfg *raftgroup.Config) {
		cfg.CompactionTail, cfg.Network = 1, wrap(cfg.Network)
		if n := s.Nodes[faulty]; cfg.Node == n.ID {
			s.log = &faultyLog{Log: n.Log}
			cfg.Log = s.log
		}
	}
	s.Net.KeepOrder()
	s.StartAll()
	s.Born(s.structure, 3, api.Options{SnapshotEntries: 100})
	s.first = subscribe(t, s.Nodes[2-faulty/2], api.SubscriptionConfig{Structure: s.structure})
	s.first.propose("a", 10)
	s.Wait(time.Minute, "the first node to lead", func() bool { n, _, ok := leadNode(s.Cluster, s.structure); return ok && n == s.Nodes[0] })
	return s
}

// replaced reports whether the fourth node has taken the place of another one.
func (s *spared) replaced(by *rig.Node) bool {
	g, here := s.Nodes[3].Host.Group(s.structure)
	if !here {
		return false
	}
	voters := slices.Collect(maps.Values(g.Status().Voters))
	return len(voters) == 3 && !slices.Contains(voters, by.ID)
}

func asItIs(n api.Network) api.Network { return n }

// TestLagBehindAHungDisk: the status of a follower that can apply nothing shows how far
// the others have come.
func TestLagBehindAHungDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSpared(t, 1, asItIs)
		defer s.StopAll()
		s.Wait(time.Minute, "the first changes", func() bool { return s.first.count() == 10 })
		s.log.hold(func(wal.Update) bool { return true })
		defer s.log.release()
		for i := range 5 {
			time.Sleep(200 * time.Millisecond) // for a tick, which shows what was applied before
			s.first.propose(fmt.Sprint(i), 1)
		}
		g, _ := s.Nodes[1].Host.Group(s.structure)
		s.Wait(time.Second, "the lag to show", func() bool { st := g.Status(); return st.Commit >= st.Applied+5 })
	})
}

// TestVoterWhoseDiskHangs: no write returns any more on a voter's node, which answers
// heartbeats all the same. Another node gets its vote, also if it led,
// and the old replica goes when the disk is well again.
func TestVoterWhoseDiskHangs(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for hung := range 2 {
		t.Run(fmt.Sprint("leader ", hung == 0), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := newSpared(t, hung, asItIs)
				defer s.StopAll()
				s.log.hold(func(wal.Update) bool { return true })
				s.first.propose("b", 10)
				s.Wait(15*time.Minute, "three voters on other nodes", func() bool { return s.replaced(s.Nodes[hung]) })
				s.first.propose("c", 10)
				s.Wait(time.Minute, "what follows", func() bool { return s.first.count() == 30 })
				s.log.release()
				s.Wait(5*time.Minute, "the old replica to go", func() bool { return len(s.Nodes[hung].Host.Groups()) == 0 })
			})
		})
	}
}

// TestLeaderLeavesWhileADiskHangs: a voter lacks a few changes, and no write returns on its node any
// more. The leader's node leaves all the same: the third one takes the lead.
func TestLeaderLeavesWhileADiskHangs(t *testing.T) {
	t.Parallel()
	for hung := 1; hung < 3; hung++ {
		t.Run(fmt.Sprint("node ", hung), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := newSpared(t, hung, asItIs)
				defer s.StopAll()
				s.log.hold(func(wal.Update) bool { return true })
				defer s.log.release()
				s.first.propose("b", 3)
				s.Wait(time.Minute, "changes that it lacks", func() bool { return s.first.count() == 13 })
				if err := vacate(t, s.Nodes[0], 2*time.Minute); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// TestLeadFollowsProposalsPastAHungDisk: all changes come from a data center with two voters, and no
// write returns on the first one's node any more. The other one takes the lead.
func TestLeadFollowsProposalsPastAHungDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, s := rig.New(t, 0, 1), rig.Structure(9)
		for _, dc := range []string{"dc1", "dc2", "dc2", "dc2"} {
			c.Add(dc)
		}
		disk := withFaultyLog(c, c.Nodes[1])
		c.Born(s, 3, api.Options{})
		defer c.StopAll()
		c.Wait(time.Minute, "the first node to lead", func() bool { return leads(c.Nodes[0], s) })
		j := subscribe(t, c.Nodes[3], api.SubscriptionConfig{Structure: s, Join: true})
		j.propose("a", 1)
		c.Wait(time.Minute, "a change", func() bool { return j.count() == 1 })
		disk.hold(func(wal.Update) bool { return true })
		defer disk.release()
		for range 60 {
			j.propose("b", 1)
			time.Sleep(500 * time.Millisecond)
		}
		if !leads(c.Nodes[2], s) {
			t.Error("it does not lead")
		}
	})
}

// TestVoterWhoseDiskHangsAmidASnapshot: the log that the voter needs is gone, and the disk hangs
// when the snapshot comes. It is replaced as well.
func TestVoterWhoseDiskHangsAmidASnapshot(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSpared(t, 2, asItIs)
		defer s.StopAll()
		behind := s.Nodes[2]
		for _, n := range s.Nodes[:2] {
			s.Net.Cut(n.ID, behind.ID)
			s.Net.Cut(behind.ID, n.ID)
		}
		s.first.propose("b", 140)
		s.Wait(time.Minute, "a snapshot", func() bool { return s.Nodes[0].Host.Groups()[0].Snapshot.Index > 0 })
		s.log.hold(func(wal.Update) bool { return true })
		defer s.log.release()
		s.Net.Heal()
		s.Wait(15*time.Minute, "three voters on other nodes", func() bool { return s.replaced(behind) })
	})
}

// TestVoterBehindASlowLink: a large change takes a quarter of an hour to a voter. Nobody takes its place.
func TestVoterBehindASlowLink(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const size = 1 << 20
		line := &slowLine{rate: size / 900, limit: 2 * size}
		s := newSpared(t, 2, func(n api.Network) api.Network { return slowLineNet{n, line} })
		defer s.StopAll()
		voter := s.Nodes[2]
		line.mu.Lock()
		line.to = voter.ID
		line.mu.Unlock()
		s.first.sub.Propose() <- make([]byte, size)
		s.Wait(time.Hour, "the voter to have the change", func() bool {
			return voter.Host.Groups()[0].Commits == 11 || len(s.Nodes[3].Host.Groups()) > 0
		})
		if len(s.Nodes[3].Host.Groups()) > 0 {
			t.Error("another node has got a replica")
		}
	})
}

// TestSpareWhoseDiskHangs: a voter dies, and no write returns on one of the two nodes that could
// take its place. The other one does.
func TestSpareWhoseDiskHangs(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	for hung := 3; hung < 5; hung++ {
		t.Run(fmt.Sprint("node ", hung), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c, s := rig.New(t, 5, 1), rig.Structure(9)
				var disk *faultyLog
				c.Tune = func(cfg *raftgroup.Config) {
					if n := c.Nodes[hung]; cfg.Node == n.ID {
						disk = &faultyLog{Log: n.Log}
						cfg.Log = disk
					}
				}
				c.StartAll()
				defer c.StopAll()
				c.Born(s, 3, api.Options{})
				disk.hold(func(wal.Update) bool { return true })
				defer disk.release()
				c.Nodes[2].Stop()
				other := c.Nodes[7-hung]
				c.Wait(15*time.Minute, "the other node to vote", func() bool {
					g, here := other.Host.Group(s)
					return here && slices.Contains(slices.Collect(maps.Values(g.Status().Voters)), other.ID)
				})
			})
		})
	}
}

// TestPreparedVoterWhoseDiskIsLost: a birth is decided, and one of the three nodes cannot write any more that
// its replica has started, because its disk has failed, or hangs. Another node gets the vote.
func TestPreparedVoterWhoseDiskIsLost(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for _, hangs := range []bool{false, true} {
		t.Run(fmt.Sprint("hangs ", hangs), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c, s := rig.New(t, 4, 1), rig.Structure(9)
				var disk *faultyLog
				c.Tune = func(cfg *raftgroup.Config) {
					if n := c.Nodes[2]; cfg.Node == n.ID {
						disk = &faultyLog{Log: n.Log}
						cfg.Log = disk
					}
				}
				c.StartAll()
				defer c.StopAll()
				birth := c.Genesis(s, 3, api.Options{})
				for _, n := range c.Nodes[:3] {
					if err := n.Host.Prepare(birth); err != nil {
						t.Fatal(err)
					}
				}
				if hangs {
					disk.hold(func(wal.Update) bool { return true })
					defer disk.release()
				} else {
					disk.refuse(wal.ErrFailed)
				}
				for _, n := range c.Nodes[:2] {
					if err := n.Host.StartPrepared(t.Context(), birth.Token, id.Incarnation{Birth: 2}); err != nil {
						t.Fatal(err)
					}
				}
				c.Wait(15*time.Minute, "three voters on other nodes", func() bool {
					nodes, _ := voterNodes(c, s)
					return len(nodes) == 3 && !slices.Contains(nodes, c.Nodes[2])
				})
				if !hangs {
					return
				}
				disk.release()
				if err := c.Nodes[2].Host.StartPrepared(t.Context(), birth.Token, id.Incarnation{Birth: 2}); err != nil {
					t.Fatal(err)
				}
				c.Wait(5*time.Minute, "what starts too late to go", func() bool { return len(c.Nodes[2].Host.Groups()) == 0 })
			})
		})
	}
}

// TestLeaveBesideALeaderWhoseDiskHangs: one of three nodes leaves, so that one voter is left. That
// is not the leader, on whose node no write returns, whether anything has shown that or not.
func TestLeaveBesideALeaderWhoseDiskHangs(t *testing.T) {
	t.Parallel()
	for _, changes := range []int{0, 3} {
		t.Run(fmt.Sprint(changes, " changes"), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := newSpared(t, 0, asItIs)
				defer s.StopAll()
				s.Nodes[3].Stop()
				s.Wait(time.Minute, "the first changes", func() bool { return s.first.count() == 10 })
				s.log.hold(func(wal.Update) bool { return true })
				defer s.log.release()
				s.first.propose("b", changes)
				if err := vacate(t, s.Nodes[1], 3*time.Minute); err != nil {
					t.Error(err)
				}
				s.first.propose("c", 1)
				s.Wait(time.Minute, "a change", func() bool { return s.first.count() == 11+changes })
			})
		})
	}
}

// TestLearnerWhoseDiskHangs: the only voter's node leaves. Its learner writes no more, whether
// anything has shown that or not, so the vote goes to a node that has nothing yet.
func TestLearnerWhoseDiskHangs(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for _, changes := range []int{0, 3} {
		t.Run(fmt.Sprint(changes, " changes"), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := rig.New(t, 3, 1)
				disk := withFaultyLog(c, c.Nodes[1])
				s := c.Born(rig.Structure(9), 1, api.Options{Voters: 1})
				defer c.StopAll()
				j := subscribe(t, c.Nodes[1], api.SubscriptionConfig{Structure: s, Join: true})
				j.propose("a", 1)
				c.Wait(time.Minute, "a change", func() bool { return j.count() == 1 })
				disk.hold(func(wal.Update) bool { return true })
				defer disk.release()
				j.propose("b", changes)
				if err := vacate(t, c.Nodes[0], 10*time.Minute); err != nil {
					t.Fatal(err)
				}
				c.Wait(time.Minute, "the third node to lead", func() bool { return leads(c.Nodes[2], s) })
			})
		})
	}
}

// TestLeadersDiskHangsAmidAJointChange: the others commit the end of the change, which the leader
// never applies. It hands the lead over all the same.
func TestLeadersDiskHangsAmidAJointChange(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSpared(t, 0, asItIs)
		defer s.StopAll()
		s.log.hold(func(u wal.Update) bool {
			return slices.ContainsFunc(u.Entries, func(e *raftpb.Entry) bool {
				return e.GetType() == raftpb.EntryConfChangeV2 && len(e.GetData()) == 0
			})
		})
		defer s.log.release()
		if err := vacate(t, s.Nodes[1], 3*time.Minute); err != nil {
			t.Error(err)
		}
		s.Wait(3*time.Minute, "another leader", func() bool { return leads(s.Nodes[2], s.structure) || leads(s.Nodes[3], s.structure) })
	})
}

// TestBarrierBesideALeadersHungDisk: the followers commit, and a learner reads what they have
// committed, long before the leader hands over.
func TestBarrierBesideALeadersHungDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSpared(t, 0, asItIs)
		defer s.StopAll()
		if err := s.Nodes[3].Host.Join(s.structure, s.Nodes[0].ID); err != nil {
			t.Fatal(err)
		}
		l := newLedger(t).subscribe(s.Nodes[3], s.structure)
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		if _, err := l.sub.ProposeAndWait(ctx, []byte("before")); err != nil {
			t.Fatal(err)
		}
		s.log.hold(func(wal.Update) bool { return true })
		defer s.log.release()
		if _, err := l.sub.ProposeAndWait(ctx, []byte("after")); err != nil {
			t.Fatal(err)
		}
		if err := l.sub.ReadBarrier(ctx); err != nil {
			t.Error(err)
		}
	})
}

// TestLeaveBesideAHungLeaderOfMany: the groups rest, so that none knows that its leader's disk hangs.
// They do not find it out eight at a time, in the places that the spare has for new replicas.
func TestLeaveBesideAHungLeaderOfMany(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 4, 1)
		disk := withFaultyLog(c, c.Nodes[0])
		for i := range 80 {
			c.Born(rig.Structure(uint64(i+1)), 3, api.Options{})
		}
		defer c.StopAll()
		awaitQuiet(c)
		disk.hold(func(wal.Update) bool { return true })
		defer disk.release()
		if err := vacate(t, c.Nodes[2], 3*time.Minute); err != nil {
			t.Error(err)
		}
	})
}

// TestOneRequestBesideALeadersHungDisk: the leader does not see that its request for a snapshot
// was committed. It does not ask for one after the other.
func TestOneRequestBesideALeadersHungDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSpared(t, 0, asItIs)
		defer s.StopAll()
		s.log.hold(func(u wal.Update) bool {
			return slices.ContainsFunc(u.Entries, func(e *raftpb.Entry) bool {
				kind, _, err := grouplog.EntryKind(e.GetData())
				return err == nil && kind == grouplog.KindSnapshotRequest
			})
		})
		defer s.log.release()
		s.first.propose("b", 140)
		time.Sleep(50 * time.Second) // nearly until it hands over
		if n := s.first.loaded(); n != 1 {
			t.Errorf("%d snapshots were made", n)
		}
	})
}

// TestOnlyVoterOnASlowDisk: who is to be the only voter takes so long for each write that it seems
// to stand still in between. The leave ends all the same.
func TestOnlyVoterOnASlowDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 1)
		disk := &pacedLog{rate: 1 << 30}
		c.Tune = func(cfg *raftgroup.Config) {
			if cfg.Node == c.Nodes[0].ID {
				disk.LogStore, cfg.Log = cfg.Log, disk
			}
		}
		c.Born(rig.Structure(9), 3, api.Options{})
		defer c.StopAll()
		awaitQuiet(c)
		disk.mu.Lock()
		disk.sync = 12 * time.Second
		disk.mu.Unlock()
		if err := vacate(t, c.Nodes[1], 10*time.Minute); err != nil {
			t.Error(err)
		}
	})
}
