//go:build system

package standby_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// standIn restarts a node in an empty directory. mount stops it, and gives it its volume back.
func (s sites) standIn(node int) (mount func()) {
	s.t.Helper()
	mount = s.Unmount(node)
	s.ok(s.Start(node))
	return mount
}

// expectAllVotersRun fails if a leader counts on a node that no longer runs.
func (s sites) expectAllVotersRun() {
	s.t.Helper()
	running := map[string]bool{}
	for _, p := range s.Running() {
		running[s.nodeID(p.Index)] = true
	}
	for _, p := range s.Running() {
		for _, g := range p.Node.Status().Structures {
			if g.Role == "leader" && slices.ContainsFunc(g.Voters, func(voter string) bool { return !running[voter] }) {
				s.t.Fatalf("structure %s has the voters %v, and these nodes run: %v", g.ID, g.Voters, running)
			}
		}
	}
}

func TestTwoLateVolumesKeepTheQuorum(t *testing.T) {
	long.Medium(t)
	for name, between := range map[string]func(sites){
		"half a minute apart":         func(sites) {},
		"the other nodes restart":     func(s sites) { s.restart(0, 2) },
		"gossip has forgotten a node": func(sites) { time.Sleep(forgottenTime) },
	} {
		t.Run(name, func(t *testing.T) {
			podsOf(t, 3, 2*podReplaceAfter, func(_ *testing.T, s sites) {
				before := s.votersOfM(2)
				mountFirst := s.standIn(0)
				s.expectTakeOver(0)
				mountSecond := s.standIn(1)
				between(s)
				s.put(s.open(2, "m"), "k", 2)
				time.Sleep(time.Minute)
				mountFirst()
				mountSecond()
				s.startAll(0, 1)
				s.expect(1, "m", "k", 2)
				s.expectTakeOver(0)
				s.expectVotersOfM(0, before)
			})
		})
	}
}

func TestRemoveNodeEndsTheWaitOfASecondLostVolume(t *testing.T) {
	pods(t, func(t *testing.T, s sites) {
		s.renew(0)
		s.expectTakeOver(0)
		old := s.nodeID(1)
		s.renew(1)
		if err := s.Node(1).WaitHealthy(s.within(time.Minute)); err == nil || !strings.Contains(err.Error(), "copycat remove-node -node "+old) {
			t.Fatalf("the wait returns %v", err)
		}
		s.remove(2, old)
		s.expectTakeOver(1)
	})
}

func TestReturnedVolumeWaitsForItsVotes(t *testing.T) {
	long.Medium(t)
	for name, await := range map[string]func(sites){
		"wait": func(s sites) {
			s.ok(s.Start(0))
			s.ok(s.Node(0).WaitHealthy(s.within(time.Minute)))
		},
		"readiness": func(s sites) {
			s.ok(s.Start(0))
			s.eventually("the pod is ready", time.Minute, func() bool { return s.isReady(0) })
		},
		"readiness after a start without peers": func(s sites) {
			heal := s.Isolate(0)
			s.ok(s.Start(0))
			heal()
			s.eventually("the pod sees a peer", time.Minute, func() bool {
				return slices.ContainsFunc(s.Node(0).Status().Nodes, func(o copycat.NodeStatus) bool { return o.Alive && o.NodeName != "copycat-0" })
			})
			time.Sleep(200 * time.Millisecond) // for a peer's roster
			s.eventually("the pod is ready", time.Minute, func() bool { return s.isReady(0) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			podsOf(t, 5, podReplaceAfter, func(_ *testing.T, s sites) {
				mount := s.standIn(0)
				s.settle()
				for i := range 6 { // the volume knows nothing of these
					s.open(0, fmt.Sprint("later", i))
				}
				s.settle()
				mount()
				await(s)
				s.expectAllVotersRun()

				s.Crash(1)
				s.restart(0)
				s.eventually("an ordinary restart does not wait", 10*time.Second, func() bool { return s.isReady(0) })
			})
		})
	}
}

// withNames also lets a node start while the other site is lost.
func withNames(opt *virtual.Options) {
	configure := opt.Configure
	opt.Configure = func(i int, cfg *copycat.Config) {
		configure(i, cfg)
		cfg.NodeName, cfg.AwaitOtherSite = fmt.Sprint("n", i), 0
	}
}

func TestPromotionAfterNewStandbyDisksNeedsNoForce(t *testing.T) {
	for _, renewed := range [][]int{{2}, {3}, {2, 3}} {
		t.Run(fmt.Sprint(renewed), func(t *testing.T) {
			withLayout(t, "aabb", func(_ *testing.T, s sites) {
				for _, node := range renewed {
					s.renew(node)
				}
				s.ok(s.Node(renewed[0]).WaitHealthy(s.within(5 * time.Minute)))
				s.loseA()
				s.restart(3)
				time.Sleep(5 * time.Second) // until its neighbor dials it again
				s.promote(2, copycat.PromoteOptions{})
				s.expect(3, "m", "k", 1)
			}, withNames)
		})
	}
}

func TestStandbyWithTwoNewDisksIsRefilledAtOnce(t *testing.T) {
	withLayout(t, "aabb", func(_ *testing.T, s sites) {
		s.Wipe(2)
		s.Wipe(3)
		s.startAll(2, 3)
		time.Sleep(2 * time.Minute)
		s.loseA()
		s.promote(2, copycat.PromoteOptions{Force: true}) // nobody has run wait, and the second volume may only be late
		s.expect(3, "m", "k", 1)
	}, withNames, func(opt *virtual.Options) {
		configure := opt.Configure
		opt.Configure = func(i int, cfg *copycat.Config) {
			configure(i, cfg)
			cfg.ReplaceAfter = podReplaceAfter
		}
	})
}

// With two nodes, the standby's copy is a learner. No vote is missing, and the idle leader still counts the old disk.
func TestWaitCoversAnIdleCopyOnAReplacedDisk(t *testing.T) {
	withLayout(t, "ab", func(_ *testing.T, s sites) {
		s.renew(1)
		s.ok(s.Node(1).WaitHealthy(s.within(5 * time.Minute)))
		s.loseA()
		s.promote(1, copycat.PromoteOptions{})
		s.expect(1, "m", "k", 1)
	})
}

// The only other copy is so old that it does not list the hidden node.
func TestStandInDoesNotHideTheBestCopy(t *testing.T) {
	withLayout(t, "aab", func(_ *testing.T, s sites) {
		s.Crash(2)
		best := s.Add(func(_ int, cfg *copycat.Config) { cfg.DataCenter, cfg.NodeName = "b", "best" })
		s.ok(s.Start(best))
		s.settle()
		s.put(s.open(0, "m"), "k", 2)
		s.ok(s.tryStandby(0))
		s.loseA()

		hidden := s.nodeID(best)
		s.Config(2).PeersToContact = []string{virtual.Host(best)}
		s.ok(s.Start(2))
		s.eventually("the old node knows the new one", time.Minute, func() bool { return s.expects(2, hidden) })
		mount := s.standIn(best)
		if s.Node(best).WaitHealthy(s.within(time.Minute)) == nil {
			s.t.Error("the stand-in is healthy without the primary site")
		}
		s.refused(2, copycat.PromoteOptions{}, "a better copy")
		mount()
		s.ok(s.Start(best))
		time.Sleep(10 * time.Second)
		s.promote(2, copycat.PromoteOptions{Force: true}) // now the stand-in is silent
		s.expect(2, "m", "k", 2)
	}, withNames)
}

func TestReturnedVolumeIsNoLongerOutdated(t *testing.T) {
	withLayout(t, "aabb", func(_ *testing.T, s sites) {
		mount := s.standIn(3)
		s.settle()
		mount()
		s.ok(s.Start(3))
		s.settle()
		s.loseA()
		s.promote(2, copycat.PromoteOptions{DryRun: true})
		s.Crash(3)
		s.refused(2, copycat.PromoteOptions{}, "a better copy")
	}, withNames)
}
