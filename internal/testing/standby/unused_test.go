//go:build system

package standby_test

import (
	"crypto/rand"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memnet"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/structures/kv"
)

const (
	// writeOffTime covers gossip's delay, ReplaceAfter in withLayout, the 30 s of an outage, and a review.
	writeOffTime = 70 * time.Second
	// forgottenTime is how long it takes gossip to forget a dead node under the profile LAN.
	forgottenTime = 11 * time.Minute
)

// withLayout has a node for each letter, in the site of that name. Site a comes first, and is the primary one.
// Its map "m" has k = 1, which the standby has confirmed if there is one.
func withLayout(t *testing.T, layout string, test func(*testing.T, sites), change ...func(*virtual.Options)) {
	long.Only(t)
	t.Parallel()
	opt := virtual.Options{Nodes: len(layout), Log: io.Discard, Tick: 20 * time.Second, Configure: func(i int, cfg *copycat.Config) {
		cfg.DataCenter, cfg.ReplaceAfter, cfg.AwaitOtherSite = layout[i:i+1], 20*time.Second, 2*time.Minute
	}}
	for _, f := range change {
		f(&opt)
	}
	virtual.Run(t, opt, func(t *testing.T, c *virtual.Cluster) {
		s := sites{c, t, strings.Count(layout, "a")}
		s.ok(copycat.SetPrimaryDataCenter(s.within(5*time.Minute), c.Node(0), "a"))
		s.put(s.open(0, "m"), "k", 1)
		s.settle()
		if err := s.tryStandby(0); !errors.Is(err, copycat.ErrNoStandby) {
			s.ok(err)
		}
		test(t, s)
	})
}

func (s sites) tryStandby(node int) error {
	return copycat.AwaitStandby(s.within(10*time.Second), s.Node(node), copycat.NamedID("m"))
}

// raised returns a node's condition of one kind, or nil.
func (s sites) raised(node int, kind copycat.ConditionKind) *copycat.Condition {
	all := s.Node(node).Status().Conditions
	if i := slices.IndexFunc(all, func(c copycat.Condition) bool { return c.Kind == kind }); i >= 0 {
		return &all[i]
	}
	return nil
}

func TestDrainedStandbyIsPromotedWithoutForce(t *testing.T) {
	withLayout(t, "aaab", func(t *testing.T, s sites) {
		ctx, target := s.Operator(t.Context(), 0)
		_, err := nodestatus.Drain.Call(ctx, target, nodestatus.DrainRequest{DataCenter: "b"})
		s.ok(err)
		time.Sleep(3 * time.Minute) // a surplus learner would be gone
		if st, _ := s.Node(3).DataStructureStatus(copycat.NamedID("m")); st.Role != "learner" {
			t.Fatalf("the drained node has %+v", st)
		}
		s.put(s.open(0, "m"), "k", 2)
		s.ok(s.tryStandby(0))
		s.loseA()
		s.promote(3, copycat.PromoteOptions{})
		s.expect(3, "m", "k", 2)
	})
}

func TestReplacedMachineCountsForNothing(t *testing.T) {
	for name, replace := range map[string]func(sites){
		"same address": func(s sites) { s.renew(3) },
		"new address":  func(s sites) { s.Wipe(3); s.addTo("b") },
	} {
		t.Run(name, func(t *testing.T) {
			withLayout(t, "aabb", func(t *testing.T, s sites) {
				time.Sleep(20 * time.Second)
				replace(s)
				time.Sleep(writeOffTime)
				s.open(2, "local", kv.WithPlacement(copycat.WithPinnedDataCenters("b")))
				s.expectVoters(2, "local", 1)
				s.ok(s.tryStandby(0))

				s.loseA()
				s.Config(2).AwaitOtherSite = 0
				s.restart(2) // it remembers, although the catalog has no quorum now
				s.promote(2, copycat.PromoteOptions{})
				s.expect(2, "m", "k", 1)
			})
		})
	}
}

func TestNodeInRepairStillBlocksAPromotion(t *testing.T) {
	withLayout(t, "aabb", func(t *testing.T, s sites) {
		inRepair := s.nodeID(2) // its neighbor is younger
		s.Crash(2)
		time.Sleep(2 * writeOffTime)
		s.ok(s.tryStandby(0))
		s.loseA()
		s.refused(3, copycat.PromoteOptions{}, inRepair)
	})
}

// The new node's copy ends before the old node joined, so only the primary site knows that the old one is still needed.
func TestSuccessorWithAPartialCopyIsNotPromoted(t *testing.T) {
	withLayout(t, "aaaa", func(t *testing.T, s sites) {
		const values = 30
		names := []string{"p", "q", "r", "s", "t", "u"}
		for _, name := range names {
			m, err := kv.Open[[]byte](s.within(time.Minute), s.Node(0), name)
			s.ok(err)
			for range values {
				value := make([]byte, 50<<10)
				_, _ = rand.Read(value) // it never fails, and the link would compress zeros
				_, err := m.Put(s.within(time.Minute), "k", value)
				s.ok(err)
			}
			s.ok(m.Close(s.within(time.Minute)))
		}
		first := s.addTo("b")
		s.settle()
		time.Sleep(time.Minute)

		// One map loses its quorum with the old node, so that it does not move to the new one yet.
		voter, name := s.voterOutsideTheCatalog(names)
		s.ok(copycat.AwaitStandby(s.within(time.Minute), s.Node(0), copycat.NamedID(name)))
		old := s.nodeID(first)
		s.Crash(first)
		s.Crash(voter)
		added := s.addTo("b")
		time.Sleep(forgottenTime)
		if !s.expects(added, old) {
			t.Error("the new node has given up the node with the only confirmed copy")
		}

		s.Degrade("a slow link", memnet.Quality{Rate: 50 << 10}, func(_, to int) bool { return to == added })
		s.ok(s.Start(voter))
		s.eventually("the new node has a partial copy", 5*time.Minute, func() bool {
			st, _ := s.Node(added).DataStructureStatus(copycat.NamedID(name))
			return st.Commits > 0 && st.Commits < values
		})
		s.loseA()
		s.refused(added, copycat.PromoteOptions{}, old)
	})
}

// voterOutsideTheCatalog finds a node of site a that votes in one of the structures, and not in the catalog.
func (s sites) voterOutsideTheCatalog(names []string) (node int, name string) {
	s.t.Helper()
	for node := range s.size {
		status := s.Node(node).Status()
		votesInCatalog := func(g copycat.StructureStatus) bool { return g.Catalog && slices.Contains(g.Voters, status.NodeID) }
		for _, name := range names {
			st, _ := s.Node(node).DataStructureStatus(copycat.NamedID(name))
			if slices.Contains(st.Voters, status.NodeID) && !slices.ContainsFunc(status.Structures, votesInCatalog) {
				return node, name
			}
		}
	}
	s.t.Fatal("all structures have the catalog's voters")
	return 0, ""
}

func TestStrayNodeIsNoThirdSite(t *testing.T) {
	const earlier = 2 // the upgrade from this feature level has to be finalized
	withLayout(t, "aab", func(t *testing.T, s sites) {
		stray := s.Add(func(_ int, cfg *copycat.Config) { cfg.DataCenter = "typo" })
		s.SetLevel(stray, earlier)
		s.ok(s.Start(stray))
		time.Sleep(5 * time.Second)
		s.Stop(stray)
		for node := range 3 {
			s.Stop(node)
			s.SetLevel(node, raftgroup.FeatureLevel)
			s.ok(s.Start(node))
		}
		if err := copycat.FinalizeUpgrade(s.within(time.Minute), s.Node(0)); !errors.Is(err, copycat.ErrUpgradeRequired) {
			t.Errorf("beside an older node that has just stopped: %v", err)
		}
		time.Sleep(writeOffTime)
		s.ok(s.tryStandby(0))
		s.ok(copycat.FinalizeUpgrade(s.within(time.Minute), s.Node(0)))

		s.Crash(2)
		time.Sleep(writeOffTime)
		s.put(s.open(0, "m"), "k", 2)
		if err := s.tryStandby(0); err == nil || errors.Is(err, copycat.ErrNoStandby) {
			t.Errorf("while the standby is down: %v", err)
		}
	}, func(opt *virtual.Options) { opt.LevelsBehind = raftgroup.FeatureLevel - earlier })
}

func TestOldSiteReturnsBesideANewStandby(t *testing.T) {
	withLayout(t, "aaab", func(t *testing.T, s sites) {
		time.Sleep(20 * time.Second)
		s.Crash(3)
		time.Sleep(writeOffTime)
		s.addTo("c")
		s.eventually("the new site is the standby", 2*time.Minute, func() bool { return s.tryStandby(0) == nil })
		time.Sleep(2 * time.Second)
		s.restart(0)
		s.ok(s.Start(3))
		s.eventually("a warning", time.Minute, func() bool { return s.raised(0, copycat.ConditionThirdSite) != nil })
		if err := s.tryStandby(0); !errors.Is(err, copycat.ErrNoStandby) {
			t.Errorf("with three sites: %v", err)
		}
		s.ok(s.Node(3).Leave(s.within(5 * time.Minute)))
		s.eventually("the remedy works", time.Minute, func() bool {
			return s.raised(0, copycat.ConditionThirdSite) == nil && s.tryStandby(0) == nil
		})
	})
}

func TestOneOfThreeSitesNeedsForce(t *testing.T) {
	withLayout(t, "aaabc", func(t *testing.T, s sites) {
		heal := s.Isolate(4)
		time.Sleep(2 * writeOffTime)
		s.refused(4, copycat.PromoteOptions{}, "2 other data centers")
		heal()
		time.Sleep(time.Minute)
		if c := s.raised(0, copycat.ConditionThirdSite); c != nil {
			t.Errorf("a cluster that always had three sites warns: %v", c)
		}
		s.settle()
		s.loseA()
		s.Crash(4)
		s.refused(3, copycat.PromoteOptions{}, "2 other data centers")
		s.promote(3, copycat.PromoteOptions{Force: true})
		s.put(s.open(3, "new"), "k", 1)
	})
}

func TestOnlyARetiredSiteIsNotAwaited(t *testing.T) {
	withLayout(t, "aaabb", func(t *testing.T, s sites) {
		powerCut := func() time.Duration {
			for node := range 3 {
				s.Crash(node)
			}
			began := time.Now()
			s.startAll(0, 1, 2)
			return time.Since(began)
		}
		lost := s.nodeID(4)
		s.Crash(4)
		s.ok(s.Node(3).Leave(s.within(5 * time.Minute)))
		time.Sleep(writeOffTime)
		if took := powerCut(); took < 2*time.Minute {
			t.Errorf("a node of the other site is merely down, and the start took %v", took)
		}
		s.remove(0, lost)
		if took := powerCut(); took > 30*time.Second {
			t.Errorf("the other site is gone, and the start took %v", took)
		}
		s.expect(0, "m", "k", 1)
	})
}

func TestClientOfARehearsalIsReported(t *testing.T) {
	withLayout(t, "aaab", func(t *testing.T, s sites) {
		client := s.Add(func(_ int, cfg *copycat.Config) { cfg.DataCenter, cfg.NonVoting = "b", true })
		s.ok(s.Start(client))
		s.ok(virtual.AwaitPeers(s.within(time.Minute), s.Node(3), s.Len())) // the client has joined through site a
		s.settle()
		heal := s.cut()
		time.Sleep(20 * time.Second)
		s.promote(3, copycat.PromoteOptions{})
		s.put(s.open(client, "rehearsal"), "k", 1)
		s.put(s.open(0, "m"), "k", 2)
		s.Wipe(3)
		heal()
		s.eventually("a condition", 3*time.Minute, func() bool { return s.raised(0, copycat.ConditionPromotionPending) != nil })
		if c := s.raised(0, copycat.ConditionPromotionPending); !strings.Contains(c.Cause.Error(), s.nodeID(client)) || !strings.Contains(c.Remedy, "copycat resume") {
			t.Errorf("the condition does not name the client and the last step: %v; %s", c, c.Remedy)
		}

		s.Wipe(client)
		for node := range 3 {
			s.Config(node).AwaitOtherSite = 0
			s.restart(node)
		}
		s.expectWaiting(0) // a neighbor that has heard of a promotion ends no wait
		s.resume(0)
		s.expect(0, "m", "k", 2)
		s.put(s.open(0, "new"), "k", 1)
		time.Sleep(time.Minute)
		if c := s.raised(0, copycat.ConditionPromotionPending); c != nil {
			t.Errorf("after the remedy: %v", c)
		}
	})
}
