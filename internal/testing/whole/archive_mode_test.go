package whole

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

var archiveSeeds = flag.Uint64("whole.archives", 0, "the number of seeds of TestArchive; zero means 2, or 16 with the long tests")

// TestArchive runs a cluster that writes all the time, while its clocks step, its nodes differ in Keep, and its
// store is emptied, swapped, slow, unmounted or shared. It checks that
//
//   - a restore is right or refused;
//   - no moment of the window is deleted;
//   - all nodes warn whenever the latest moment is stale or fails, and after each step of the clocks.
func TestArchive(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	count := *archiveSeeds
	if count == 0 {
		count = long.Size[uint64](2, 16)
	}
	for seed := *firstSeed; seed < *firstSeed+count; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			r := newArchiveRun(t, seed)
			virtual.Run(t, virtual.Options{Nodes: r.nodes, Seed: seed, Tick: 10 * second}, r.runProduction)
			if r.neighbor != noNeighbor {
				virtual.Run(t, virtual.Options{Nodes: 1, Tick: 10 * second}, r.runNeighbor)
			}
		})
	}
}

// archiveNeighbor is a second cluster that archives to the same store.
type archiveNeighbor string

const (
	noNeighbor     archiveNeighbor = "none"
	staging        archiveNeighbor = "staging"   // starts beside production, and outlasts it
	emptySuccessor archiveNeighbor = "successor" // starts empty after production has lost its disks
)

// archiveRun is one seed of TestArchive.
type archiveRun struct {
	t        *testing.T
	c        *virtual.Cluster
	random   *rand.Rand
	nodes    int
	keep     time.Duration
	keeps    []time.Duration // by node
	monitor  bool            // Describe runs all the time
	neighbor archiveNeighbor
	store    *archiveStore
	history  archiveHistory

	cluster      string
	began, ended time.Time
	endedPaused  bool // production warned at its end that a second step back had paused archiving

	mu       sync.Mutex
	event    string
	reported map[string]bool
	padding  int // of each write, in bytes
}

func newArchiveRun(t *testing.T, seed uint64) *archiveRun {
	random := virtual.Rand(seed, "archive mode")
	r := &archiveRun{t: t, random: random, reported: map[string]bool{}, event: "the start"}
	r.nodes = virtual.Pick(random, 1, 3)
	r.keep = virtual.Pick(random, 2*time.Minute, 4*time.Minute, time.Hour)
	r.monitor = random.IntN(4) == 0
	r.neighbor = virtual.Pick(random, noNeighbor, staging, emptySuccessor)
	r.store = newArchiveStore(t, random.IntN(4) == 0)
	r.keeps = slices.Repeat([]time.Duration{r.keep}, r.nodes)
	if r.nodes > 1 && random.IntN(2) == 0 {
		r.keeps[random.IntN(r.nodes)] = 20 * second
	}
	t.Logf("seed %d: Keep %v, directory %t, monitor %t, neighbor %s", seed, r.keeps, r.store.isDirectory(), r.monitor, r.neighbor)
	return r
}

// violated reports the first violation of each kind.
func (r *archiveRun) violated(kind, format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.reported[kind] {
		r.reported[kind] = true
		r.t.Errorf("%s, after %s, at %v: %s", kind, r.event, time.Since(r.began), fmt.Sprintf(format, args...))
	}
}

func (r *archiveRun) setEvent(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.event = name
}

func (r *archiveRun) setPadding(bytes int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.padding = bytes
}

func (r *archiveRun) nextValue() []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	value := make([]byte, r.padding)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value) // never fails
	return value
}

func (r *archiveRun) runProduction(t *testing.T, c *virtual.Cluster) {
	r.c = c
	r.began = time.Now()
	r.cluster = c.Node(0).Status().ClusterID
	r.history.step(0)
	stop := c.Deploy(r.program)
	defer stop()
	ctx, cancel := context.WithCancel(t.Context())
	var watchers sync.WaitGroup
	defer watchers.Wait()
	defer cancel()
	watchers.Go(func() { r.watchStatus(ctx) })
	watchers.Go(func() { r.watchLatest(ctx) })
	if r.monitor {
		watchers.Go(func() { r.watchDescriptions(ctx) })
	}

	time.Sleep(virtual.Between(r.random, time.Minute, 3*time.Minute))
	for range 3 {
		name := virtual.Pick(r.random, slices.Sorted(maps.Keys(archiveEvents))...)
		c.Note("event: %s", name)
		r.setEvent(name)
		archiveEvents[name](r)
		time.Sleep(virtual.Between(r.random, 30*second, 100*second))
		r.checkWindow()
	}
	cancel()
	watchers.Wait()
	r.ended = time.Now()
	r.endedPaused = strings.Contains(archiveWarning(c.Node(0).Status()), "stepped back twice")
	for i := range r.nodes {
		c.Crash(i)
	}
}

// program archives as copycat serve does, and writes about every two seconds.
func (r *archiveRun) program(ctx context.Context, p *virtual.Process) {
	var archiver sync.WaitGroup
	defer archiver.Wait()
	archiver.Go(func() {
		err := archive.Run(ctx, p.Node, r.store.of(p), archive.Options{Keep: r.keeps[p.Index]})
		if !is(err, context.Canceled, copycat.ErrClosed) {
			r.violated("archiver stopped", "%v", err)
		}
	})
	machine := copycat.TypedMachine[bool, []byte, uint64]{Apply: func(_ *bool, _ []byte, c copycat.Commit) uint64 { return c.First }}
	for virtual.Sleep(ctx, second) {
		orders, err := machine.Subscribe(ctx, p.Node, copycat.NamedID("orders"))
		for err == nil && virtual.Sleep(ctx, time.Duration(r.nodes)*1700*ms) {
			proposed := time.Now()
			var number uint64
			if number, err = orders.Propose(ctx, r.nextValue()); err == nil && !p.Crashed() {
				r.history.wrote(number, proposed)
			}
		}
	}
}

// runNeighbor runs the second cluster. Every simulation begins at the same virtual time, so it can overlap the first.
func (r *archiveRun) runNeighbor(t *testing.T, c *virtual.Cluster) {
	r.setEvent(string(r.neighbor))
	start := virtual.Between(r.random, second, r.ended.Sub(r.began))
	if r.neighbor == emptySuccessor {
		start = r.ended.Sub(r.began) + virtual.Between(r.random, 10*second, 3*time.Minute)
	}
	// An emptied directory is not written again, nor is any store during a pause.
	// A restore then finds only the neighbor, and cannot know of another cluster.
	timelines, _ := archive.Describe(t.Context(), r.store.direct())
	if (r.store.isDirectory() || r.endedPaused) && len(timelines) == 0 {
		return
	}
	c.Wipe(0)
	time.Sleep(start)
	c.Restart(0) // a lone machine founds a new cluster
	ctx, cancel := context.WithDeadline(t.Context(), r.ended.Add(virtual.Between(r.random, 4*time.Minute, 8*time.Minute)))
	defer cancel()
	if err := archive.Run(ctx, c.Node(0), r.store.direct(), archive.Options{Keep: r.keep}); !errors.Is(err, context.DeadlineExceeded) {
		r.violated("archiver stopped", "%v", err)
	}
	for _, at := range []time.Time{{}, time.Now().Add(-2 * time.Minute)} {
		if got, err := r.restore(at); err == nil && got.cluster != r.cluster {
			r.violated("another cluster's data", "the restore of %v has succeeded", at)
		}
	}
}

// archiveWarning returns what a node says about the archive.
func archiveWarning(s copycat.Status) string {
	var causes []string
	for _, c := range s.Conditions {
		if c.Kind == copycat.ConditionArchiveFailed || c.Kind == copycat.ConditionArchiveLagging {
			causes = append(causes, c.Cause.Error())
		}
	}
	return strings.Join(causes, "; ")
}

// awaitWarnings expects that each node warns at some time within d.
func (r *archiveRun) awaitWarnings(kind string, d time.Duration) {
	since := time.Now()
	time.Sleep(d)
	if silent := r.history.silentNodes(r.nodes, since); len(silent) > 0 {
		r.violated(kind, "nodes %v have not warned within %v", silent, d)
	}
}
