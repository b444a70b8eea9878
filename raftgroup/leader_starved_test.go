package raftgroup_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/rig"
	"github.com/copycat-replication/copycat/placement"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/wal"
)

// Repairs, and what might keep them from ever being made.

// TestRepairWhileProposalsSwing: a voter is dead, and the changes come now from one data center
// and now from the other, each for half the time that the voter is given.
func TestRepairWhileProposalsSwing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 4, 31)
		s := c.Born(rig.Structure(1), 3, raftgroup.Options{})
		defer c.StopAll()
		cfg := raftgroup.SubscriptionConfig{Structure: s}
		journals := []*journal{subscribe(t, c.Nodes[0], cfg), subscribe(t, c.Nodes[1], cfg)}
		c.Nodes[2].Stop()
		for i := range 6 * 60 {
			journals[(i/60+1)%2].propose(fmt.Sprint(i), 1)
			time.Sleep(500 * time.Millisecond)
		}
		if !onlyOn(c, s, c.Nodes[0], c.Nodes[1], c.Nodes[3]) {
			t.Error("the voter was not replaced")
		}
		if !leads(c.Nodes[0], s) {
			t.Error("the lead does not follow the proposals again")
		}
	})
}

// TestManySparesRefuse: so many nodes have full disks that the first of them is to be asked again
// before the last one has been. A voter that dies is replaced by the one that has room, in a worse
// place or not; and where none has, a node that leaves goes all the same.
func TestManySparesRefuse(t *testing.T) {
	t.Parallel()
	const full = 10
	for _, with := range []string{"a spare elsewhere", "room again", "a leave"} {
		t.Run(with, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := rig.New(t, 3, 24)
				for range full {
					c.Add("dc3")
				}
				refusing, disks := slices.Clone(c.Nodes[3:]), make(map[*rig.Node]*faultyLog)
				c.Tune = func(cfg *raftgroup.Config) {
					if i := slices.IndexFunc(refusing, func(n *rig.Node) bool { return n.ID == cfg.Node }); i >= 0 {
						disk := &faultyLog{Log: refusing[i].Log}
						disk.refuse(wal.ErrDiskFull)
						cfg.Log, disks[refusing[i]] = disk, disk
					}
				}
				var spare *rig.Node
				if with == "a spare elsewhere" {
					spare = c.Add("dc1")
				}
				s := c.Born(rig.Structure(9), 3, raftgroup.Options{})
				defer c.StopAll()
				awaitLeader(c, s)
				if with == "a leave" {
					if err := vacate(t, c.Nodes[2], 10*time.Minute); err != nil {
						t.Error(err)
					}
					return
				}
				c.Nodes[2].Stop()
				if with == "room again" {
					time.Sleep(10 * time.Minute) // until all have refused again and again
					spare = lastChoice(s, refusing)
					disks[spare].refuse(nil)
				}
				c.Wait(10*time.Minute, "a voter on the spare", func() bool { return onlyOn(c, s, c.Nodes[0], c.Nodes[1], spare) })
			})
		})
	}
}

// lastChoice is the one of some nodes of one data center that placement takes last.
func lastChoice(s id.Structure, nodes []*rig.Node) *rig.Node {
	var all []placement.Node
	for _, n := range nodes {
		all = append(all, placement.Node{ID: n.ID})
	}
	_, order := placement.Rank(s, all, placement.Options{Voters: 1})
	return nodes[slices.IndexFunc(nodes, func(n *rig.Node) bool { return n.ID == order[len(order)-1] })]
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

// TestLearnerWhoseDiskHangs: the only voter's node leaves. Its learner lacks a few changes and
// writes no more, so the vote goes to a node that has nothing yet.
func TestLearnerWhoseDiskHangs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 1)
		var disk *faultyLog
		c.Tune = func(cfg *raftgroup.Config) {
			if n := c.Nodes[1]; cfg.Node == n.ID {
				disk = &faultyLog{Log: n.Log}
				cfg.Log = disk
			}
		}
		s := c.Born(rig.Structure(9), 1, raftgroup.Options{Voters: 1})
		defer c.StopAll()
		j := subscribe(t, c.Nodes[1], raftgroup.SubscriptionConfig{Structure: s, Join: true})
		j.propose("a", 1)
		c.Wait(time.Minute, "a change", func() bool { return j.count() == 1 })
		disk.hold(func(wal.Update) bool { return true })
		defer disk.release()
		j.propose("b", 3)
		time.Sleep(10 * time.Second) // a disk that is slow for a moment is none that hangs
		if err := vacate(t, c.Nodes[0], 10*time.Minute); err != nil {
			t.Fatal(err)
		}
		c.Wait(time.Minute, "the third node to lead", func() bool { return leads(c.Nodes[2], s) })
	})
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
