package catalog_test

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/internal/testing/timed"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// sites is a world in the data centers a, b and c, with round trips of 30, 70 and 100 ms.
type sites struct {
	*world
	layout  string // the data center of each node
	primary atomic.Value
	created uint64
}

// runSites founds a cluster with one node for each letter of layout.
func runSites(t *testing.T, layout string, test func(*testing.T, *sites)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &sites{world: newWorld(t, 0, 1), layout: layout}
		s.primary.Store("")
		s.distances = make(map[id.Node]catalog.Distances)
		for _, name := range layout {
			n := s.c.Add(string(name))
			s.distances[n.ID] = distancesFrom{s, n.ID}
		}
		s.c.Net.KeepOrder()
		s.c.Net.SetDelay(s.delay)
		s.c.Tune = func(cfg *raftgroup.Config) {
			s.directories[cfg.Node] = cfg.Directory
			cfg.Directory = withPrimary{cfg.Directory, &s.primary}
			cfg.Distant = func(to id.Node) bool { return s.rtt(cfg.Node, to) > 0 }
			cfg.FeatureLevel = func(id.Node) (uint32, bool) { return raftgroup.FeatureLevel, true }
		}
		s.allowDeferral()
		s.found(3)
		time.Sleep(15 * time.Second)
		test(t, s)
	})
}

type distancesFrom struct {
	sites *sites
	node  id.Node
}

func (d distancesFrom) Distance(to id.Node) time.Duration { return d.sites.rtt(d.node, to) }

type withPrimary struct {
	api.Directory
	primary *atomic.Value
}

func (d withPrimary) Nodes() []api.Node {
	nodes := d.Directory.Nodes()
	for i, n := range nodes {
		if n.DataCenter == d.primary.Load() {
			nodes[i].Site = api.SiteNewPrimary
		}
	}
	return nodes
}

func (s *sites) siteOf(n id.Node) string { return s.layout[n[15]-1 : n[15]] }

func (s *sites) rtt(from, to id.Node) time.Duration {
	a, b := s.siteOf(from), s.siteOf(to)
	return map[string]time.Duration{"ab": 30, "ac": 70, "bc": 100}[min(a, b)+max(a, b)] * time.Millisecond
}

func (s *sites) delay(from, to id.Node) time.Duration { return s.rtt(from, to) / 2 }

func (s *sites) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// open creates a structure on a node, and subscribes as a ready-made structure with timers does.
func (s *sites) open(node int, opt api.Options) (id.Structure, *raftgroup.Subscription) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 20*time.Second)
	defer cancel()
	s.created++
	structure, p := rig.Structure(100+s.created), s.on(node)
	_, err := p.svc.Birth(ctx, structure, opt, func(silent []id.Node) []id.Node {
		var live []placement.Node
		for _, n := range s.directories[p.node.ID].Nodes() {
			live = append(live, placement.Node{ID: n.ID, DataCenter: n.DataCenter})
		}
		return placement.CandidatesFor(placement.Node{ID: p.node.ID, DataCenter: p.node.DataCenter}, structure, live, opt.Placement(), silent)
	})
	s.must(err)
	sub, err := p.Subscribe(api.SubscriptionConfig{Structure: structure, Machine: &timed.Machine{}, Join: true})
	s.must(err)
	s.must(sub.AwaitLevel(ctx))
	s.must(sub.ReadBarrier(ctx))
	return structure, sub
}

// placed returns the data center of a structure's leader, and the sorted ones of its voters.
func (s *sites) placed(structure id.Structure) (leader, voters string) {
	for _, n := range s.c.Nodes {
		if st, ok := n.Host.GroupStatus(structure); n.Up() && ok && st.IsLeader && !st.Joint {
			var names []string
			for node := range maps.Values(st.Voters) {
				names = append(names, s.siteOf(node))
			}
			slices.Sort(names)
			return n.DataCenter, strings.Join(names, "")
		}
	}
	return "", ""
}

func (s *sites) awaitVoters(limit time.Duration, structure id.Structure, want ...string) {
	s.t.Helper()
	s.c.Wait(limit, "voters in "+strings.Join(want, " or "), func() bool {
		_, voters := s.placed(structure)
		return slices.Contains(want, voters) && s.votersAgree(structure)
	})
}

// votersAgree reports whether the running voters have applied their leader's configuration. One that is still in
// the joint configuration needs a majority of the former voters to be elected.
func (s *sites) votersAgree(structure id.Structure) bool {
	var voters map[id.Replica]id.Node
	running := make(map[id.Node]api.GroupStatus)
	for _, n := range s.c.Nodes {
		if st, _ := n.Host.GroupStatus(structure); n.Up() {
			running[n.ID] = st
			if st.IsLeader {
				voters = st.Voters
			}
		}
	}
	for _, node := range voters {
		if st, up := running[node]; up && (st.Joint || !maps.Equal(st.Voters, voters)) {
			return false
		}
	}
	return voters != nil
}

func (s *sites) eachOf(site string, f func(node int)) {
	for i, n := range s.c.Nodes {
		if n.DataCenter == site {
			f(i)
		}
	}
}

func (s *sites) start(node int) {
	s.c.Net.Heal() // of the crash
	s.c.Nodes[node].Start()
}

func TestOpeningCostsSixPutsAcrossSites(t *testing.T) {
	runSites(t, "abcabc", func(t *testing.T, s *sites) {
		for node, n := range s.c.Nodes {
			s.open(node, api.Options{}) // the node verifies its clock once
			began := time.Now()
			structure, sub := s.open(node, api.Options{})
			opened := time.Now()
			_, err := sub.ProposeAndWait(t.Context(), timed.After(time.Hour))
			s.must(err)
			open, put := opened.Sub(began), time.Since(opened)
			catalogLeader, _ := s.placed(catalog.ID)
			t.Logf("in %s: open %s, put %s; the catalog is led in %s", n.DataCenter, open, put, catalogLeader)
			if open > 6*put+time.Millisecond {
				t.Errorf("opening in %s takes %s, and a put %s", n.DataCenter, open, put)
			}
			if leader, voters := s.placed(structure); leader != n.DataCenter || voters != "abc" {
				t.Errorf("created in %s: led in %s, voters in %s", n.DataCenter, leader, voters)
			}
		}
		structure, _ := s.open(0, api.Options{PreferredDataCenter: "c"})
		if leader, _ := s.placed(structure); leader != "c" {
			t.Errorf("led in %s, although c is preferred", leader)
		}
	})
}

func TestSpreadReturnsWithEachSite(t *testing.T) {
	long.Only(t)
	for _, layout := range []string{"abcabc", "aaabc", "aaaabc"} {
		t.Run(layout, func(t *testing.T) {
			runSites(t, layout, func(t *testing.T, s *sites) {
				structure, _ := s.open(0, api.Options{})
				for _, site := range []string{"c", "b", "a"} {
					s.eachOf(site, s.crash)
					during, _ := s.open(strings.IndexFunc(layout, func(r rune) bool { return string(r) != site }), api.Options{})
					time.Sleep(80 * time.Second) // beyond ReplaceAfter
					s.eachOf(site, s.start)
					s.awaitVoters(15*time.Second, structure, "abc")
					s.awaitVoters(15*time.Second, during, "abc")
					s.awaitVoters(15*time.Second, catalog.ID, "abc", "aabbc", "aabcc", "abbcc")
				}
			})
		})
	}
}

// The creator does not wait for the farthest node, whose voter is deferred.
func TestCreationWhileFarSiteIsSilent(t *testing.T) {
	runSites(t, "abc", func(t *testing.T, s *sites) {
		s.c.Net.SetDelay(func(from, to id.Node) time.Duration {
			if s.siteOf(to) == "c" {
				return 5 * time.Second // longer than a call may take
			}
			return s.delay(from, to)
		})
		began := time.Now()
		structure, _ := s.open(0, api.Options{})
		if took := time.Since(began); took > time.Second {
			t.Errorf("it took %s", took)
		}
		time.Sleep(10 * time.Second)
		s.c.Net.SetDelay(s.delay)
		s.c.Wait(30*time.Second, "a voter in c", func() bool {
			st, _ := s.c.Nodes[2].Host.GroupStatus(structure)
			return st.Voter && st.Applied > 0
		})
	})
}

func TestPrimaryOfTwoSitesHasEveryMajority(t *testing.T) {
	runSites(t, "bbbaa", func(t *testing.T, s *sites) {
		structure, _ := s.open(0, api.Options{})
		own, _ := s.open(0, api.Options{PreferredDataCenter: "a"})
		for _, want := range []struct{ primary, voters, catalog string }{{"a", "aab", "aab"}, {"b", "abb", "aabbb"}, {"a", "aab", "aab"}} {
			s.primary.Store(want.primary)
			s.awaitVoters(15*time.Second, structure, want.voters)
			s.awaitVoters(15*time.Second, catalog.ID, want.catalog)
			s.c.Wait(10*time.Second, "the leader in "+want.primary, func() bool { leader, _ := s.placed(structure); return leader == want.primary })
			if leader, voters := s.placed(own); leader != "a" || voters != "aab" {
				t.Errorf("a structure that prefers a is led in %s, with voters in %s", leader, voters)
			}
		}
	})
}
