//go:build system

package standby

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/lock"
)

// sites has one node for each letter of a layout. Site a is the primary, and B is a NonVoting node in site b.
type sites struct {
	*virtual.Cluster
	t      *testing.T
	layout string
}

func runSites(t *testing.T, layout string, test func(*sites)) {
	t.Parallel()
	virtual.Run(t, virtual.Options{Nodes: len(layout), Log: io.Discard, Tick: 30 * time.Second, Configure: func(i int, cfg *copycat.Config) {
		cfg.DataCenter, cfg.NonVoting = strings.ToLower(layout[i:i+1]), layout[i] == 'B'
		cfg.ReplaceAfter, cfg.SnapshotEntries = 15*time.Second, 200
	}}, func(t *testing.T, c *virtual.Cluster) {
		s := &sites{c, t, layout}
		for a := range c.Len() {
			for b := range a {
				if s.across(a, b) {
					c.SetLatency(a, b, 25*time.Millisecond)
				}
			}
		}
		s.must(copycat.SetPrimaryDataCenter(s.within(3*time.Minute), c.Node(0), "a"))
		test(s)
	})
}

func (s *sites) across(a, b int) bool { return (s.layout[a] == 'a') != (s.layout[b] == 'a') }

func (s *sites) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *sites) within(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(s.t.Context(), d)
	s.t.Cleanup(cancel)
	return ctx
}

func (s *sites) until(what string, limit time.Duration, so func() bool) {
	s.t.Helper()
	for began := time.Now(); !so(); time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > limit {
			s.t.Fatalf("not within %v: %s; node 0 has %+v", limit, what, s.Node(0).Status())
		}
	}
}

func (s *sites) inner(i int) *node.Node {
	n, err := node.Of(s.Node(i))
	s.must(err)
	return n
}

func (s *sites) open(name string, opts ...copycat.AllocationOption) *kv.Map[int] {
	s.t.Helper()
	return s.openOn(0, name, opts...)
}

func (s *sites) openOn(i int, name string, opts ...copycat.AllocationOption) *kv.Map[int] {
	s.t.Helper()
	m, err := kv.Open[int](s.within(time.Minute), s.Node(i), name, kv.WithPlacement(opts...))
	s.must(err)
	s.put(m, 1)
	return m
}

func (s *sites) put(m *kv.Map[int], times int) {
	s.t.Helper()
	for i := range times {
		_, err := m.Put(s.within(time.Minute), "k", i)
		s.must(err)
	}
}

func (s *sites) await(i int, name string, limit time.Duration) error {
	return copycat.AwaitStandby(s.within(limit), s.Node(i), copycat.NamedID(name))
}

// standbyCopy returns the most commits that a running replica in site b has applied, and whether one there votes.
func (s *sites) standbyCopy(id *copycat.ID) (commits uint64, votes bool) {
	for i := strings.Index(s.layout, "b"); i < s.Len(); i++ {
		if st, here := s.inner(i).Host().GroupStatus(*id); here && len(st.Voters) > 0 {
			commits, votes = max(commits, st.Commits), votes || st.Voter && !st.Leaderless
		}
	}
	return commits, votes
}

func (s *sites) condition(kind copycat.ConditionKind) (text string) {
	for _, p := range s.Running() {
		for _, c := range p.Node.Status().Conditions {
			if c.Kind == kind {
				text += c.String() + "; " + c.Remedy
			}
		}
	}
	return text
}

// lag returns the largest copycat_standby_lag_seconds, or -1 if no node has it.
func (s *sites) lag() float64 {
	largest := -1.0
	for _, p := range s.Running() {
		var text strings.Builder
		s.must(s.inner(p.Index).WriteMetrics(&text))
		if _, rest, found := strings.Cut(text.String(), "\ncopycat_standby_lag_seconds "); found {
			value, _, _ := strings.Cut(rest, "\n")
			lag, err := strconv.ParseFloat(value, 64)
			s.must(err)
			largest = max(largest, lag)
		}
	}
	return largest
}

func (s *sites) summary() string {
	survey, err := s.inner(0).Survey()
	s.must(err)
	return strings.Join(clusterstatus.Merge(survey).Standby.Lines(), "\n")
}

func (s *sites) leadersAreQuiesced() bool {
	for _, p := range s.Running() {
		for _, st := range p.Node.Status().Structures {
			if st.Role == "leader" && !st.Quiet {
				return false
			}
		}
	}
	return true
}

func TestAwaitStandby(t *testing.T) {
	runSites(t, "aab", func(s *sites) {
		m := s.open("orders")
		s.must(s.await(0, "orders", time.Minute))
		s.put(m, 1)
		began := time.Now()
		s.must(s.await(1, "orders", time.Minute))
		if took := time.Since(began); took < 25*time.Millisecond || took > 200*time.Millisecond {
			t.Errorf("it took %v, and the round trip is 50 ms", took)
		}
		s.must(s.await(2, "orders", time.Minute))
		if err := s.await(0, "nothing", time.Minute); !errors.Is(err, copycat.ErrUnknownStructure) {
			t.Errorf("an unknown structure: %v", err)
		}

		heal := s.CutWhere("the link", s.across)
		s.put(m, 1)
		if err := s.await(0, "orders", 3*time.Second); !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "lacks") {
			t.Errorf("without the link: %v", err)
		}
		heal()
		s.must(s.await(0, "orders", time.Minute))

		s.must(copycat.SetPrimaryDataCenter(s.within(time.Minute), s.Node(0), ""))
		if err := s.await(0, "orders", time.Minute); !errors.Is(err, copycat.ErrNoStandby) || s.lag() >= 0 || s.summary() != "" {
			t.Errorf("without a primary: %v, lag %v, %q", err, s.lag(), s.summary())
		}
	})
}

func TestStandbyLayoutsWithoutACopy(t *testing.T) {
	long.Only(t)
	check := func(s *sites, name, why string) {
		s.t.Helper()
		st, _ := s.Node(0).DataStructureStatus(copycat.NamedID(name))
		err := s.await(0, name, time.Second)
		if !errors.Is(err, copycat.ErrNoStandby) || !strings.Contains(err.Error(), why) || !strings.Contains(st.NoStandby, why) || !strings.Contains(s.summary(), why) {
			s.t.Errorf("%s: want %q in %v, in %q and in %q", name, why, err, st.NoStandby, s.summary())
		}
		if warnings := s.condition(copycat.ConditionStandbyMissing) + s.condition(copycat.ConditionStandbyBehind); warnings != "" {
			s.t.Error(warnings)
		}
	}
	t.Run("options", func(t *testing.T) {
		runSites(t, "aaab", func(s *sites) {
			s.open("pinned", copycat.WithPinnedDataCenters("a"))
			s.open("single", copycat.WithVoters(1))
			s.open("both", copycat.WithPinnedDataCenters("a", "b"))
			time.Sleep(15 * time.Second)
			check(s, "pinned", "it is pinned to a")
			check(s, "single", "it has one voter")
			s.must(s.await(0, "both", time.Minute))
		})
	})
	t.Run("non-voting", func(t *testing.T) {
		runSites(t, "aaaB", func(s *sites) {
			s.open("orders")
			time.Sleep(15 * time.Second)
			check(s, "orders", `all nodes in data center "b" are NonVoting`)
		})
	})
}

// The standby used to delete its only copy when the link returned, because its voter had been replaced meanwhile.
func TestStandbyKeepsItsCopyThroughALongPartition(t *testing.T) {
	long.Only(t)
	runSites(t, "aaaabb", func(s *sites) {
		m, orders := s.open("orders"), copycat.NamedID("orders")
		s.open("idle")
		s.must(errors.Join(s.await(0, "orders", time.Minute), s.await(0, "idle", time.Minute)))
		s.until("all groups quiesce", 2*time.Minute, s.leadersAreQuiesced)
		if lag := s.lag(); lag != 0 || !s.leadersAreQuiesced() {
			t.Errorf("an idle cluster has a lag of %v, or measuring it wakes groups", lag)
		}

		heal := s.CutWhere("the link", s.across)
		s.put(m, 1500) // more than the log keeps
		time.Sleep(12 * time.Second)
		if lag, warning := s.lag(), s.condition(copycat.ConditionStandbyBehind); lag < 11 || lag > 20 || !strings.Contains(warning, "orders") {
			t.Errorf("after 12 s: lag %v, warning %q", lag, warning)
		}
		if text := s.condition(copycat.ConditionNoQuorum); !strings.Contains(text, "two-sites.md") {
			t.Errorf("no_quorum does not point to the manual: %q", text)
		}
		time.Sleep(3 * time.Minute) // gossip forgets the other site
		s.open("new")
		s.until("a warning about the new structure", 20*time.Second, func() bool { return strings.Contains(s.condition(copycat.ConditionStandbyMissing), "new") })
		s.until("all groups quiesce without the standby", time.Minute, s.leadersAreQuiesced)
		if summary := s.summary(); s.lag() < 180 || !strings.Contains(summary, "b, for the primary a; lag 2") && !strings.Contains(summary, "lag 19") {
			t.Errorf("lag %v, summary %q", s.lag(), summary)
		}

		// The kept learners block neither a leave nor a restart, a new feature level or a deletion.
		s.must(s.Node(3).Leave(s.within(2 * time.Minute)))
		s.Stop(1)
		s.must(s.Start(1))
		s.must(s.Node(0).AlterDataStructure(s.within(time.Minute), orders, copycat.WithReadDelay(10*time.Millisecond)))
		s.must(s.Node(0).DeleteDataStructure(s.within(time.Minute), copycat.NamedID("idle")))
		time.Sleep(time.Minute)

		heal()
		s.until("the standby has a voter again", 5*time.Minute, func() bool {
			listed, _ := s.standbyCopy(&catalog.ID)
			commits, votes := s.standbyCopy(orders)
			if listed == 0 || commits == 0 {
				t.Fatalf("the standby has %d commits of the catalog and %d of the map", listed, commits)
			}
			return votes && commits > 1500
		})
		s.must(errors.Join(s.await(0, "orders", time.Minute), s.await(0, "new", 3*time.Minute)))
		s.until("the warnings clear", 2*time.Minute, func() bool {
			return s.condition(copycat.ConditionStandbyBehind)+s.condition(copycat.ConditionStandbyMissing) == "" && s.lag() == 0
		})
	})
}

func TestStandbyThatIsAwayBlocksNoLevelRaise(t *testing.T) {
	long.Only(t)
	runSites(t, "aaab", func(s *sites) {
		for _, name := range []string{"lock", "gone"} {
			s.must(s.Node(0).CreateDataStructure(s.within(time.Minute), copycat.NamedID(name)))
			s.must(s.await(0, name, time.Minute))
		}
		s.Crash(3)
		time.Sleep(3 * time.Minute)
		if st, _ := s.Node(0).DataStructureStatus(copycat.NamedID("lock")); len(st.Learners) != 1 {
			t.Fatalf("the standby's copy is no learner: %+v", st)
		}
		l, err := lock.Open(s.within(time.Minute), s.Node(0), "lock")
		s.must(err)
		_, err = l.Lock(s.within(time.Minute))
		s.must(err)

		s.Wipe(3)
		s.must(s.Start(3))
		s.until("the learner goes once its site has a new copy", 5*time.Minute, func() bool {
			st, _ := s.Node(0).DataStructureStatus(copycat.NamedID("lock"))
			_, votes := s.standbyCopy(&st.ID)
			return votes && !strings.Contains(fmt.Sprintf("%+v", st.Members), "Alive:false")
		})
	})
}
