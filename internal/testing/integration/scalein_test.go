//go:build system

package integration

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
)

const scaledMaps = 8

// scaled is a cluster with the default settings and some maps.
type scaled struct {
	*virtual.Cluster
	t        *testing.T
	warnings *diskWarnings
}

// diskWarnings takes the lines that the nodes log, and keeps those that say to keep a disk.
type diskWarnings struct {
	mu    sync.Mutex
	lines []string
}

func (w *diskWarnings) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if strings.Contains(string(line), "keep this node's disk") {
		w.lines = append(w.lines, string(line))
	}
	return len(line), nil
}

func (w *diskWarnings) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return strings.Join(w.lines, "")
}

// runScaled has a node for each letter of zones, in the data center of that name.
func runScaled(t *testing.T, zones string, change func(int, *copycat.Config), test func(scaled)) {
	t.Parallel()
	warnings := new(diskWarnings)
	configure := func(i int, cfg *copycat.Config) {
		cfg.DataCenter, cfg.Logger = zones[i:i+1], slog.New(slog.NewTextHandler(warnings, &slog.HandlerOptions{Level: slog.LevelWarn}))
		if change != nil {
			change(i, cfg)
		}
	}
	virtual.Run(t, virtual.Options{Nodes: len(zones), Configure: configure}, func(t *testing.T, c *virtual.Cluster) {
		s := scaled{c, t, warnings}
		time.Sleep(5 * time.Second)
		for i := range scaledMaps {
			if err := s.put(0, i); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(5 * time.Second)
		test(s)
	})
}

func (s scaled) put(node, i int) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), 15*time.Second)
	defer cancel()
	m, err := kv.Open[int](ctx, s.Node(node), fmt.Sprint("map-", i))
	if err != nil {
		return err
	}
	if _, err = m.Put(ctx, "key", i); err != nil {
		return err
	}
	return m.Close(ctx)
}

// stop begins a Shutdown after each gap, and returns the longest.
func (s scaled) stop(gap time.Duration, nodes ...int) time.Duration {
	var stops sync.WaitGroup
	took := make([]time.Duration, len(nodes))
	for i, node := range nodes {
		stops.Go(func() {
			time.Sleep(time.Duration(i) * gap)
			began := time.Now()
			s.Stop(node)
			took[i] = time.Since(began)
		})
	}
	stops.Wait()
	return slices.Max(took)
}

// voters lists the voters of each map and of the catalog, by the status of the nodes that run.
func (s scaled) voters() map[string][]string {
	all := map[string][]string{}
	for _, p := range s.Running() {
		for _, st := range p.Node.Status().Structures {
			all[st.Name] = slices.Sorted(slices.Values(st.Voters))
		}
	}
	return all
}

// exposed names the maps that have no majority on some nodes.
func (s scaled) exposed(staying ...int) (names []string) {
	for name, voters := range s.voters() {
		there := slices.DeleteFunc(slices.Clone(staying), func(i int) bool { return !slices.Contains(voters, s.Node(i).Status().NodeID) })
		if name != "" && len(there) <= len(voters)/2 {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		s.t.Fatal("no map depends on the nodes that stop, so the test shows nothing")
	}
	return names
}

func (s scaled) expectServed() {
	s.t.Helper()
	for i := range scaledMaps + 1 { // the last one needs the catalog
		if err := s.put(0, i); err != nil {
			s.t.Errorf("map %d: %v", i, err)
		}
	}
}

func TestScaleInKeepsEveryQuorum(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		zones   string
		gap     time.Duration
		crashed bool          // the last node
		held    time.Duration // before a majority may move into one zone
	}{
		"at once":              {zones: "aaaaaaaa"},
		"whole zones in turn":  {zones: "aaabbcca", gap: 5 * time.Second, held: 10 * time.Second},
		"a moment apart":       {zones: "aaabbcca", gap: 170 * time.Millisecond, held: 10 * time.Second},
		"whole zones at once":  {zones: "aaabbccc", held: 10 * time.Second},
		"beside a crashed one": {zones: "aaaaaaaa", crashed: true},
	} {
		t.Run(name, func(t *testing.T) {
			runScaled(t, c.zones, nil, func(s scaled) {
				s.exposed(0, 1, 2)
				if c.crashed {
					s.Crash(7)
				}
				if took := s.stop(c.gap, 3, 4, 5, 6, 7); took < c.held || took > min(c.held+8*time.Second, 15*time.Second) || s.warnings.String() != "" {
					s.t.Errorf("a Shutdown took %v, and the log has %q", took, s.warnings)
				}
				s.expectServed()
			})
		})
	}
}

// A program that has chosen a short limit, to fit its grace period, still keeps its quorums.
func TestScaleInOfZonesFitsAShortVoteMoveTimeout(t *testing.T) {
	const limit = 5 * time.Second
	runScaled(t, "aaabbccc", func(_ int, cfg *copycat.Config) { cfg.VoteMoveTimeout = limit }, func(s scaled) {
		s.exposed(0, 1, 2)
		if took := s.stop(0, 3, 4, 5, 6, 7); took > limit+time.Second || s.warnings.String() != "" {
			s.t.Errorf("a Shutdown took %v, and the log has %q", took, s.warnings)
		}
		s.expectServed()
	})
}

// The second node waits for the first one to return, so no majority gathers in the third zone.
func TestOverlappingRestartsMoveNoMajorityIntoOneZone(t *testing.T) {
	runScaled(t, "abccc", func(_ int, cfg *copycat.Config) { cfg.DisableBalancing = true }, func(s scaled) {
		before := fmt.Sprint(s.voters())
		s.Stop(0)
		var restart sync.WaitGroup
		restart.Go(func() {
			time.Sleep(4 * time.Second)
			s.Restart(0)
		})
		took := s.stop(0, 1)
		restart.Wait()
		if after := fmt.Sprint(s.voters()); after != before || took > 9*time.Second || s.warnings.String() != "" {
			s.t.Errorf("the voters were %s, and are %s; the Shutdown took %v, and the log has %q", before, after, took, s.warnings)
		}
		s.expectServed()
	})
}

func TestOnlyNodeThatStaysGetsEveryCopy(t *testing.T) {
	runScaled(t, "aaaaaaa", nil, func(s scaled) {
		const staying = 6
		applied := map[copycat.ID]uint64{}
		for _, st := range s.Node(0).Status().Structures {
			applied[st.ID] = st.Applied
		}
		if len(s.Node(staying).Status().Structures) == len(applied) {
			s.t.Fatal("the node has every copy already, so the test shows nothing")
		}
		s.SlowDisk(staying, 50*time.Millisecond)
		if took := s.stop(0, 0, 1, 2, 3, 4, 5); took > 10*time.Second || !strings.Contains(s.warnings.String(), "map-0") {
			s.t.Errorf("a Shutdown took %v, and the log has %q", took, s.warnings)
		}
		time.Sleep(time.Second)
		for _, st := range s.Node(staying).Status().Structures {
			if st.Applied >= applied[st.ID] {
				delete(applied, st.ID)
			}
		}
		if len(applied) > 0 {
			s.t.Errorf("the node lacks the copies of %v", applied)
		}
	})
}

// catalogVoters lists the nodes that vote in the catalog, and then the others.
func (s scaled) catalogVoters() (nodes []int) {
	structures := s.Node(0).Status().Structures
	catalog := structures[slices.IndexFunc(structures, func(st copycat.StructureStatus) bool { return st.Catalog })]
	for i := range s.Len() {
		if slices.Contains(catalog.Voters, s.Node(i).Status().NodeID) {
			nodes = slices.Insert(nodes, 0, i)
		} else {
			nodes = append(nodes, i)
		}
	}
	return nodes
}

// Three of the catalog's five voters stop. Of the three nodes that stay, one has been killed.
func TestScaleInBesideARestart(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		killed int // its place in catalogVoters
		back   time.Duration
		warns  bool
	}{
		"a voter returns":      {killed: 3, back: 3 * time.Second},
		"a spare node returns": {killed: 5, back: 3 * time.Second},
		"it returns very late": {killed: 3, back: 22 * time.Second, warns: true},
	} {
		t.Run(name, func(t *testing.T) {
			runScaled(t, "aaaaaa", nil, func(s scaled) {
				nodes := s.catalogVoters()
				s.Kill(nodes[c.killed])
				var restart sync.WaitGroup
				restart.Go(func() {
					time.Sleep(c.back)
					s.Restart(nodes[c.killed])
				})
				s.stop(0, nodes[:3]...)
				restart.Wait()
				ctx, cancel := context.WithTimeout(s.t.Context(), 15*time.Second)
				defer cancel()
				_, err := s.Node(nodes[4]).DataStructures(ctx)
				if warned := strings.Contains(s.warnings.String(), "catalog"); warned != c.warns || (err != nil) != c.warns {
					s.t.Errorf("the catalog answers %v, and the log has %q", err, s.warnings)
				}
			})
		})
	}
}

func TestShutdownWarnsWhereNoVoteCanMove(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		zones    string
		before   func(scaled)
		stopping []int
	}{
		"too few nodes stay": {"aaa", func(scaled) {}, []int{1, 2}},
		"the only voter":     {"aa", func(scaled) {}, []int{0}},
		"the quorum is gone": {"aaaaa", func(s scaled) { s.Kill(0); s.Kill(1); s.Kill(2) }, []int{3}},
		"the node is cut off": {"aaa", func(s scaled) {
			s.Isolate(2)
			time.Sleep(5 * time.Second)
		}, []int{2}},
	} {
		t.Run(name, func(t *testing.T) {
			runScaled(t, c.zones, nil, func(s scaled) {
				c.before(s)
				if took := s.stop(0, c.stopping...); took > 3*time.Second || !strings.Contains(s.warnings.String(), "catalog") {
					s.t.Errorf("a Shutdown took %v, and the log has %q", took, s.warnings)
				}
			})
		})
	}
}

func TestRestartAmongDistantNodesLogsNoWarning(t *testing.T) {
	runScaled(t, "abc", nil, func(s scaled) {
		s.SetLatency(0, 1, 60*time.Millisecond)
		s.SetLatency(0, 2, 60*time.Millisecond)
		if took := s.stop(0, 0); took > 2*time.Second || s.warnings.String() != "" {
			s.t.Errorf("the Shutdown took %v, and the log has %q", took, s.warnings)
		}
	})
}

func TestClusterStopWaitsForNoNodeThatIsDown(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		killed  bool // node 0
		batches [][]int
	}{
		"at once":      {true, [][]int{{1, 2, 3, 4, 5}}},
		"node by node": {true, [][]int{{1}, {2}, {3}, {4}, {5}}},
		"pair by pair": {false, [][]int{{0, 1}, {2, 3}, {4, 5}}},
	} {
		t.Run(name, func(t *testing.T) {
			runScaled(t, "aaaaaa", nil, func(s scaled) {
				if c.killed {
					s.Kill(0)
				}
				for _, nodes := range c.batches {
					if took := s.stop(0, nodes...); took > 5*time.Second {
						s.t.Errorf("the Shutdown of %v took %v", nodes, took)
					}
				}
			})
		})
	}
}

func TestRestartsMoveNoVote(t *testing.T) {
	runScaled(t, "aaaaa", func(_ int, cfg *copycat.Config) { cfg.DisableBalancing = true }, func(s scaled) {
		before := fmt.Sprint(s.voters())
		for _, nodes := range [][]int{{0}, {1}, {2}, {3}, {4}, {0, 1, 2, 3, 4}} {
			if took := s.stop(0, nodes...); took > 100*time.Millisecond || s.warnings.String() != "" {
				s.t.Errorf("the Shutdown of %v took %v, and the log has %q", nodes, took, s.warnings)
			}
			var starts sync.WaitGroup
			for _, i := range nodes {
				starts.Go(func() { s.Restart(i) })
			}
			starts.Wait()
			time.Sleep(15 * time.Second)
			if after := fmt.Sprint(s.voters()); after != before {
				s.t.Fatalf("the restart of %v has changed the voters from %s to %s", nodes, before, after)
			}
		}
	})
}

func TestShutdownNamesWhatItHasNotRescued(t *testing.T) {
	const limit = 3 * time.Second
	runScaled(t, "aaaaaaaa", func(_ int, cfg *copycat.Config) { cfg.VoteMoveTimeout = limit }, func(s scaled) {
		exposed := s.exposed(0, 1, 2)
		for i := range 3 {
			s.SlowDisk(i, 10*time.Second)
		}
		if took := s.stop(0, 3, 4, 5, 6, 7); took < limit || took > limit+time.Second {
			s.t.Errorf("a Shutdown took %v", took)
		}
		words := strings.FieldsFunc(s.warnings.String(), func(r rune) bool { return strings.ContainsRune(` []"=`, r) })
		for _, name := range exposed {
			if !slices.Contains(words, name) {
				s.t.Errorf("the log does not name %s: %s", name, s.warnings)
			}
		}
		for i := range 3 {
			s.SlowDisk(i, 0)
		}
		for i := 3; i < 8; i++ {
			s.Restart(i)
		}
		s.expectServed()
	})
}

func TestNegativeVoteMoveTimeoutMovesNoVote(t *testing.T) {
	t.Parallel()
	const prompt, ping = 100 * time.Millisecond, time.Second // a later node may be pinging one that has stopped
	for gap, limit := range map[time.Duration]time.Duration{0: prompt, time.Second: prompt + ping} {
		t.Run(gap.String(), func(t *testing.T) {
			runScaled(t, "aaaaaaaa", func(_ int, cfg *copycat.Config) { cfg.VoteMoveTimeout = -1 }, func(s scaled) {
				exposed, before := s.exposed(0, 1, 2), s.voters()
				if took := s.stop(gap, 3, 4, 5, 6, 7); took > limit {
					s.t.Errorf("a Shutdown took %v", took)
				}
				for name, voters := range s.voters() {
					if !slices.Equal(voters, before[name]) {
						s.t.Errorf("the voters of %q were %v, and are %v; exposed were %v", name, before[name], voters, exposed)
					}
				}
			})
		})
	}
}

// Tasks that never end use up the other waits. The votes move meanwhile, and not after them.
func TestVotesMoveBesideTheOtherWaits(t *testing.T) {
	runScaled(t, "aaaaaaaa", nil, func(s scaled) {
		for i := 3; i < 8; i++ {
			n, err := node.Of(s.Node(i))
			if err != nil {
				s.t.Fatal(err)
			}
			n.OnExit(func() { time.Sleep(15 * time.Second) })
			_, served := n.UntilExit()
			defer served()
			_, archived := n.UntilShutdown(s.t.Context())
			defer archived()
		}
		var stopping sync.WaitGroup
		defer stopping.Wait()
		stopping.Go(func() {
			if took := s.stop(0, 3, 4, 5, 6, 7); took > 18*time.Second { // which leaves 7 s for the last steps
				s.t.Errorf("a Shutdown took %v", took)
			}
		})
		time.Sleep(5 * time.Second)
		for i := 3; i < 8; i++ {
			s.Crash(i) // as at the end of a short grace period
		}
		s.expectServed()
	})
}

func TestStoppedPodIsDownAndKeepsItsCopy(t *testing.T) {
	const pod = 3
	runScaled(t, "aaaa", func(i int, cfg *copycat.Config) { cfg.NonVoting = i == pod }, func(s scaled) {
		replica := func() uint64 {
			if err := s.put(pod, 0); err != nil {
				s.t.Fatal(err)
			}
			st, _ := s.Node(pod).DataStructureStatus(copycat.NamedID("map-0"))
			return st.ReplicaID
		}
		before := replica()
		s.Stop(pod)
		time.Sleep(100 * time.Millisecond)
		for _, p := range s.Running() {
			for _, n := range p.Node.Status().Nodes {
				if n.Alive == n.NonVoting || n.Leaving {
					s.t.Errorf("%s lists %+v", p.Name, n)
				}
			}
		}
		time.Sleep(10 * time.Second)
		s.Restart(pod)
		if after := replica(); after != before {
			s.t.Errorf("the pod had replica %d, and has %d", before, after)
		}
		time.Sleep(5 * time.Second)
		if n := alive(s.Node(0).Status()); n != 4 {
			s.t.Errorf("%d nodes are alive after the restart", n)
		}
	})
}
