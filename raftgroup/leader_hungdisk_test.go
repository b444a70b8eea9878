package raftgroup_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/wal"
)

// spared is a group of three with a fourth node that could take a voter's place.
type spared struct {
	*rig.Cluster
	structure id.Structure
	log       *faultyLog // of one of the three
	first     *journal
}

func newSpared(t *testing.T, faulty int, wrap func(raftgroup.Network) raftgroup.Network) *spared {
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
	s.Born(s.structure, 3, raftgroup.Options{SnapshotEntries: 100})
	s.first = subscribe(t, s.Nodes[2-faulty/2], raftgroup.SubscriptionConfig{Structure: s.structure})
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

func asItIs(n raftgroup.Network) raftgroup.Network { return n }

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
		var disk *faultyLog
		c.Tune = func(cfg *raftgroup.Config) {
			if n := c.Nodes[1]; cfg.Node == n.ID {
				disk = &faultyLog{Log: n.Log}
				cfg.Log = disk
			}
		}
		c.Born(s, 3, raftgroup.Options{})
		defer c.StopAll()
		c.Wait(time.Minute, "the first node to lead", func() bool { return leads(c.Nodes[0], s) })
		j := subscribe(t, c.Nodes[3], raftgroup.SubscriptionConfig{Structure: s, Join: true})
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
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const size = 1 << 20
		line := &slowLine{rate: size / 900, limit: 2 * size}
		s := newSpared(t, 2, func(n raftgroup.Network) raftgroup.Network { return slowLineNet{n, line} })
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
				c.Born(s, 3, raftgroup.Options{})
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
				birth := c.Genesis(s, 3, raftgroup.Options{})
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
