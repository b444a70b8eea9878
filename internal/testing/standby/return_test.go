//go:build system

package standby_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/control/operator"
	"github.com/copycat-replication/copycat/internal/vfs"
	"github.com/copycat-replication/copycat/structures/kv"
)

func (s sites) leaderSite(node int, name string) string {
	st, _ := s.Node(node).DataStructureStatus(copycat.NamedID(name))
	return st.LeaderDataCenter
}

// patroni#3028: after a drill, the way back works, and so does a second drill.
func TestFailBackAfterADrill(t *testing.T) {
	twoSites(t, 2, func(t *testing.T, s sites) {
		s.open(0, "home", kv.WithPlacement(copycat.WithPreferredDataCenter("a")))
		for drill := 1; drill <= 2; drill++ {
			m := s.open(0, "m")
			s.put(m, "a", drill)
			s.settle()
			s.cut()
			s.put(m, "unreplicated", drill)
			s.loseA()
			s.promote(2, copycat.PromoteOptions{})
			s.put(s.open(3, "m"), "b", drill)
			s.Heal()
			s.startA()
			s.eventually("a leads what prefers it", 5*time.Minute, func() bool { return s.leaderSite(0, "home") == "a" })
			s.expect(0, "m", "b", drill)
			s.expectPrimary(0, "b")
			if site := s.leaderSite(0, "m"); site != "b" || len(s.Node(0).Status().Superseded) < 2*drill {
				t.Fatalf("the map is led in %q, and node 0 keeps %v", site, s.Node(0).Status().Superseded)
			}
			before := s.rebuilds()
			if s.promote(3, copycat.PromoteOptions{Force: true}); s.rebuilds() != before {
				t.Fatal("a repeated promotion has rebuilt a group that works")
			}
			s.ok(copycat.SetPrimaryDataCenter(s.within(5*time.Minute), s.Node(2), "a"))
			s.expect(1, "m", "a", drill)
			s.expect(1, "m", "b", drill)
			s.expect(1, "m", "unreplicated", 0)
			if site := s.leaderSite(1, "m"); site != "a" {
				t.Fatalf("after the fail-back, the map is led in %q", site)
			}
		}
	})
}

// cockroach#171871: the old site has run on its own, and is made the primary as soon as the link is back.
func TestEarlyFailBackKeepsNewWrites(t *testing.T) {
	twoSites(t, 2, func(t *testing.T, s sites) {
		s.put(s.open(0, "m"), "k", 1)
		s.settle()
		heal := s.loseA()
		s.promote(2, copycat.PromoteOptions{})
		s.put(s.open(2, "m"), "k", 2)
		s.startA()
		s.resume(0)
		stale := s.open(0, "m")
		for i := range 20 { // the old site's log is the longer one
			s.put(stale, fmt.Sprint("split", i), 1)
		}
		heal()
		s.eventually("a sees b", 2*time.Minute, func() bool { return len(s.Node(0).Status().Nodes) > 2 })
		s.ok(copycat.SetPrimaryDataCenter(s.within(5*time.Minute), s.Node(0), "a"))
		for node := range 4 {
			s.expectPrimary(node, "a")
			s.expect(node, "m", "k", 2)
			s.expect(node, "m", "split0", 0)
		}
		if _, err := stale.Put(s.within(time.Second), "k", 3); !errors.Is(err, copycat.ErrRebuilt) {
			t.Errorf("the old site's handle returns %v", err)
		}
	})
}

// statusOf asks a node as the command does, which works while it starts.
func (s sites) statusOf(node int) nodestatus.Status {
	status, err := nodestatus.Ask(s.Operator(s.t.Context(), node))
	if err != nil {
		s.t.Error(err)
	}
	return status
}

func TestStructureThatBothSitesHaveCreated(t *testing.T) {
	for name, await := range map[string]time.Duration{"at once": 0, "awaiting": time.Minute} {
		t.Run(name, func(t *testing.T) {
			twoSites(t, 2, func(t *testing.T, s sites) {
				s.settle()
				s.cut()
				s.put(s.open(0, "both"), "k", 1)
				s.put(s.open(0, "only a"), "k", 1)
				s.loseA()
				s.promote(2, copycat.PromoteOptions{})
				s.put(s.open(2, "both"), "k", 2)
				s.Heal()
				s.startAll(0, 1)
				if kept := s.Node(0).Status().Superseded; len(kept) != 3 {
					t.Errorf("at its start, the node has set aside %v", kept)
				}
				s.expect(0, "both", "k", 2)
				s.expect(1, "both", "k", 2)
				s.expect(0, "only a", "k", 0)
				s.ok(copycat.SetPrimaryDataCenter(s.within(5*time.Minute), s.Node(2), "a"))
				s.expect(3, "only a", "k", 0)
			}, func(_ int, cfg *copycat.Config) { cfg.AwaitOtherSite = await })
		})
	}
}

// The second creation can have its deferred voter on the node that leads the first. A node that returns alone leads nothing.
func TestEveryFirstCreationGivesWay(t *testing.T) {
	names := []string{"m0", "m1", "m2", "m3"}
	for name, returning := range map[string][]int{"with a leader": {0, 1}, "without a leader": {0}} {
		t.Run(name, func(t *testing.T) {
			twoSites(t, 2, func(t *testing.T, s sites) {
				s.settle()
				s.cut()
				for i, name := range names {
					s.put(s.open(i%2, name), "k", 1)
				}
				s.loseA()
				s.promote(2, copycat.PromoteOptions{})
				for _, name := range names {
					s.put(s.open(2, name), "k", 2)
				}
				s.Heal()
				s.startAll(returning...)
				for _, node := range returning {
					s.eventually("a gives way", time.Minute, func() bool { return len(s.Node(node).Status().Superseded) > len(names) })
					for _, name := range names {
						s.expect(node, name, "k", 2)
					}
				}
			})
		})
	}
}

func TestPurgeOnARunningNode(t *testing.T) {
	twoSites(t, 1, func(t *testing.T, s sites) {
		m := s.open(0, "m")
		s.put(m, "k", 1)
		s.settle()
		s.cut()
		s.put(m, "k", 2)
		s.loseA()
		s.promote(1, copycat.PromoteOptions{})
		s.Heal()
		s.startA()
		s.eventually("a gives way", time.Minute, func() bool { return len(s.Node(0).Status().Superseded) == 2 })
		s.expect(0, "m", "k", 1)

		ctx, node := s.Operator(t.Context(), 0)
		kept, err := operator.GetLeftovers.Call(ctx, node, struct{}{})
		if s.ok(err); len(kept.Leftovers) != 2 || len(kept.Leftovers[1].Others) != 1 || kept.Leftovers[1].Group.Changes == 0 {
			t.Fatalf("the node keeps %+v", kept)
		}
		locals := []uint64{kept.Leftovers[0].Group.Local, kept.Leftovers[1].Group.Local}
		for _, bad := range []operator.PurgeRequest{{NodeID: "other", Locals: locals}, {NodeID: kept.NodeID, Locals: []uint64{locals[0], locals[1] + 1}}} {
			if _, err := operator.PurgeLeftovers.Call(ctx, node, bad); err == nil || len(s.Node(0).Status().Superseded) != 2 {
				t.Fatalf("%+v is not refused: %v", bad, err)
			}
		}
		_, err = operator.PurgeLeftovers.Call(ctx, node, operator.PurgeRequest{NodeID: kept.NodeID, Locals: locals, Reason: "seen"})
		s.ok(err)
		for range 2 { // before and after a power cut
			record, _ := vfs.ReadFile(s.Disk(0), "/copycat/"+operator.PurgeFile, 1<<20)
			if left := s.Node(0).Status().Superseded; len(left) > 0 || strings.Count(string(record), `"reason":"seen"`) != 2 {
				t.Fatalf("%v is left, and the record is %s", left, record)
			}
			s.expect(0, "m", "k", 1)
			s.Crash(0)
			s.startA()
		}
	})
}

func awaitOtherSite(_ int, cfg *copycat.Config) { cfg.AwaitOtherSite = 90 * time.Second }

// startAll starts nodes at once, and returns how long the fastest and the slowest took.
func (s sites) startAll(nodes ...int) (first, last time.Duration) {
	var starts sync.WaitGroup
	began, took := time.Now(), make(chan time.Duration, len(nodes))
	for _, i := range nodes {
		starts.Go(func() {
			s.Restart(i)
			took <- time.Since(began)
		})
	}
	starts.Wait()
	return <-took, time.Since(began)
}

func TestOldSiteAwaitsItsLink(t *testing.T) {
	twoSites(t, 2, func(t *testing.T, s sites) {
		s.put(s.open(0, "m"), "k", 1)
		s.settle()
		heal := s.loseA()
		s.promote(2, copycat.PromoteOptions{})
		s.put(s.open(2, "m"), "k", 2)
		time.AfterFunc(30*time.Second, func() {
			for _, g := range s.statusOf(0).Structures {
				if g.Leader != "" {
					t.Errorf("%s has a leader in the waiting site", g.ID)
				}
			}
			heal()
		})
		if first, last := s.startAll(0, 1); first < 30*time.Second || last >= 90*time.Second {
			t.Errorf("the starts took %v to %v", first, last)
		}
		if kept := s.Node(0).Status().Superseded; len(kept) != 2 {
			t.Errorf("at its start, the node has set aside %v", kept)
		}
		s.expect(0, "m", "k", 2)
	}, awaitOtherSite)
}

func TestAwaitOtherSiteEnds(t *testing.T) {
	twoSites(t, 3, func(t *testing.T, s sites) {
		s.put(s.open(0, "m"), "k", 1)
		s.settle()
		restart := func(when string, least, most time.Duration, nodes ...int) {
			for _, i := range nodes {
				s.Crash(i)
			}
			if first, last := s.startAll(nodes...); first < least || last > most {
				t.Errorf("%s, the starts took %v to %v", when, first, last)
			}
			s.expect(nodes[0], "m", "k", 1)
		}
		restart("with both sites starting", 0, 20*time.Second, 0, 1, 2, 3, 4, 5)
		s.settle()
		s.cut()
		for i := range 3 {
			votes := func(g nodestatus.Structure) bool { return g.Catalog && g.Role != "learner" }
			if !slices.ContainsFunc(s.statusOf(i).Structures, votes) {
				restart("beside a catalog with a quorum", 0, 20*time.Second, i)
			}
		}
		restart("without the other site", 90*time.Second, 100*time.Second, 0, 1, 2)
	}, awaitOtherSite)
}

// The standby site restarts before it has stored any node as lost, so gossip knows only the nodes that run.
func TestPromotionAfterBothSitesLosePower(t *testing.T) {
	twoSites(t, 2, func(t *testing.T, s sites) {
		s.put(s.open(0, "m"), "k", 1)
		s.settle()
		s.loseA()
		s.Crash(2)
		s.Crash(3)
		var starts sync.WaitGroup
		defer starts.Wait()
		began := time.Now()
		starts.Go(func() { s.Restart(2) })
		time.Sleep(15 * time.Second)
		promote := func() nodestatus.Promotion {
			ctx, node := s.Operator(s.within(30*time.Second), 2)
			p, err := nodestatus.Promote.Call(ctx, node, nodestatus.PromoteRequest{})
			s.ok(err)
			return p
		}
		if p := promote(); !strings.Contains(string(p.Refusal), "does not take part") {
			t.Fatalf("node 3 is not missed: %+v", p)
		}
		starts.Go(func() { s.Restart(3) })
		time.Sleep(15 * time.Second)
		if p := promote(); p.Refusal != "" {
			t.Fatalf("refused: %+v", p)
		}
		starts.Wait()
		if took := time.Since(began); took >= 90*time.Second {
			t.Errorf("the promotion has not ended the wait: the starts took %v", took)
		}
		s.expect(3, "m", "k", 1)
	}, awaitOtherSite)
}
