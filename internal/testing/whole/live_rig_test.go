package whole

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/sharded"
)

const (
	// livePatience is how long a call, with its repetitions, may take on nodes that have a quorum.
	livePatience = time.Minute
	// liveHealing is how long a cluster may take to become healthy. It covers ReplaceAfter.
	liveHealing = 4 * time.Minute
	// liveStore is the name of the only sharded store. All other names with keys are maps.
	liveStore     = "store"
	liveMaxShards = 4
)

// liveLayout describes a cluster that is founded with BootstrapExpect.
type liveLayout struct {
	// Nodes has a letter for each node, which is its data center. A capital letter is a NonVoting node.
	Nodes          string
	Profile        copycat.Profile
	Latency        time.Duration // between data centers, each way
	ReplaceAfter   time.Duration
	AwaitOtherSite time.Duration
	// Named nodes advertise a name instead of an IP address.
	Named, SinglePort bool
}

func (l liveLayout) dataCenter(node int) string { return strings.ToLower(l.Nodes[node : node+1]) }
func (l liveLayout) votes(node int) bool        { return unicode.IsLower(rune(l.Nodes[node])) }

func (l liveLayout) hostname(node int) string {
	if l.Named {
		return fmt.Sprintf("n%d.%s.test", node, l.dataCenter(node))
	}
	return virtual.Host(node)
}

// where returns the nodes that selected accepts.
func (l liveLayout) where(selected func(node int) bool) (nodes []int) {
	for node := range len(l.Nodes) {
		if selected(node) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

func (l liveLayout) configure(node int, cfg *copycat.Config) {
	port := cfg.GossipPort
	if cfg.SinglePort = l.SinglePort; l.SinglePort {
		port = cfg.CopyCatPort
	}
	if l.Named {
		cfg.Hostname, cfg.BindAddress = l.hostname(node), virtual.Host(node)
	}
	voters := l.where(l.votes)
	for _, voter := range voters {
		cfg.PeersToContact = append(cfg.PeersToContact, net.JoinHostPort(l.hostname(voter), strconv.Itoa(port)))
	}
	if l.votes(node) {
		cfg.BootstrapExpect = len(voters)
	}
	cfg.NonVoting = !l.votes(node)
	cfg.DataCenter = l.dataCenter(node)
	cfg.Profile = l.Profile
	cfg.ReplaceAfter = l.ReplaceAfter
	cfg.AwaitOtherSite = l.AwaitOtherSite
}

// liveRig is what TestLiveness and TestTwoSites share: a cluster, the calls of its programs, and the violations.
type liveRig struct {
	liveLayout
	t        *testing.T
	c        *virtual.Cluster
	r        *rand.Rand // only for the test's own goroutine
	warnings *liveWarnings

	mu       sync.Mutex
	serial   int
	reported map[string]bool // the kinds of violations so far
}

// liveSeeds runs a subtest for each seed, from the flag whole.seed on.
func liveSeeds(t *testing.T, count uint64, test func(*testing.T, uint64)) {
	t.Parallel()
	for seed := *firstSeed; seed < *firstSeed+count; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			test(t, seed)
		})
	}
}

// liveSimulate calls test with machines that have not started yet.
func liveSimulate(t *testing.T, seed uint64, layout liveLayout, test func(*liveRig)) {
	t.Logf("seed %d: %+v", seed, layout)
	log := new(logBuffer)
	defer log.keepIfFailed(t, seed)
	warnings := new(liveWarnings)
	options := virtual.Options{
		Nodes: len(layout.Nodes), Log: log, Seed: seed,
		Found: func(context.Context, *virtual.Cluster) error { return nil },
		Configure: func(node int, cfg *copycat.Config) {
			layout.configure(node, cfg)
			watch := slog.NewTextHandler(warnings, &slog.HandlerOptions{Level: slog.LevelWarn})
			cfg.Logger = slog.New(slog.NewMultiHandler(cfg.Logger.Handler(), watch))
		},
	}
	virtual.Run(t, options, func(t *testing.T, c *virtual.Cluster) {
		for node := range c.Len() {
			for other := range node {
				if layout.dataCenter(node) != layout.dataCenter(other) {
					c.Net.SetLatency(virtual.Host(node), virtual.Host(other), layout.Latency)
				}
			}
		}
		test(&liveRig{liveLayout: layout, t: t, c: c, r: virtual.Rand(seed, "schedule"), warnings: warnings, reported: map[string]bool{}})
	})
}

// liveWarnings collects the lines that the nodes log at the level Warn or above.
type liveWarnings struct {
	mu    sync.Mutex
	lines []string
}

func (w *liveWarnings) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lines = append(w.lines, string(line))
	return len(line), nil
}

// take returns the lines since the last call.
func (w *liveWarnings) take() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	lines := w.lines
	w.lines = nil
	return lines
}

// violated fails the test with the first violation of each invariant, and lets the seed go on. The schedule shows all.
func (g *liveRig) violated(invariant, format string, args ...any) {
	g.c.Note("!! broken: %s", invariant)
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.reported[invariant] {
		g.reported[invariant] = true
		g.t.Errorf("VIOLATION [%s] at %.3fs: %.900s", invariant, time.Since(g.c.Began()).Seconds(), fmt.Sprintf(format, args...))
	}
}

// unique returns a name or key that the seed has not used.
func (g *liveRig) unique(prefix string) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.serial++
	return fmt.Sprint(prefix, g.serial)
}

func (g *liveRig) chance(p float64) bool      { return g.r.Float64() < p }
func (g *liveRig) pause(lo, hi time.Duration) { time.Sleep(virtual.Between(g.r, lo, hi)) }
func (g *liveRig) runs(node int) bool         { return g.c.Process(node).Up() }

// liveStep is something that the schedule may do next. A weight of zero rules it out.
type liveStep struct {
	weight int
	do     func()
}

// liveIf returns the weight of a step that needs a precondition.
func liveIf(possible bool, weight int) int {
	if possible {
		return weight
	}
	return 0
}

// draw does one of the steps.
func (g *liveRig) draw(steps ...liveStep) {
	var lots []func()
	for _, step := range steps {
		for range step.weight {
			lots = append(lots, step.do)
		}
	}
	virtual.Pick(g.r, lots...)()
}

// once calls f with a deadline.
func (g *liveRig) once(limit time.Duration, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(g.t.Context(), limit)
	defer cancel()
	return f(ctx)
}

// retry repeats f until it succeeds. After the limit it returns the first error and the last.
func (g *liveRig) retry(limit time.Duration, f func(context.Context) error) error {
	return g.once(limit, func(ctx context.Context) error {
		first := f(ctx)
		last := first
		for last != nil && virtual.Sleep(ctx, time.Second) {
			last = f(ctx)
		}
		if last == nil || last.Error() == first.Error() {
			return last
		}
		return fmt.Errorf("%w; at last: %w", first, last)
	})
}

// must is retry for a call that an invariant promises to succeed.
func (g *liveRig) must(invariant string, node int, f func(context.Context) error) bool {
	return g.mustWithin(livePatience, invariant, node, f)
}

func (g *liveRig) mustWithin(limit time.Duration, invariant string, node int, f func(context.Context) error) bool {
	err := g.retry(limit, f)
	if err != nil {
		g.violated(invariant, "on node %d: %v", node, err)
	}
	return err == nil
}

// each calls f for all the nodes at once.
func (g *liveRig) each(nodes []int, f func(node int) error) error {
	errs := make([]error, len(nodes))
	var calls sync.WaitGroup
	for i, node := range nodes {
		calls.Go(func() { errs[i] = f(node) })
	}
	calls.Wait()
	return errors.Join(errs...)
}

// start starts the nodes at once. Like a supervisor, it starts a node again that has given up.
func (g *liveRig) start(nodes ...int) bool {
	err := g.each(nodes, func(node int) error {
		return g.retry(liveHealing+g.AwaitOtherSite, func(ctx context.Context) error { return g.c.StartContext(ctx, node) })
	})
	if err != nil {
		g.violated("a node starts", "%v", err)
	}
	return err == nil
}

// end ends the nodes' processes, all in the same one of the three ways.
func (g *liveRig) end(nodes ...int) {
	end := virtual.Pick(g.r, g.c.Crash, g.c.Crash, g.c.Kill, g.c.Stop)
	_ = g.each(nodes, func(node int) error { // never fails
		end(node)
		return nil
	})
}

// wait is the command copycat wait on each of the nodes.
func (g *liveRig) wait(nodes ...int) bool {
	err := g.each(nodes, func(node int) error { return g.once(liveHealing, g.c.Node(node).WaitHealthy) })
	if err != nil {
		g.violated("wait passes", "%v", err)
		return false
	}
	g.c.Note("wait has passed on the nodes %v", nodes)
	return true
}

// close gives a handle a moment to close. Without a quorum, it goes on closing in the background.
func (g *liveRig) close(handle interface{ Close(context.Context) error }) {
	_ = g.once(3*time.Second, handle.Close)
}

// liveWithMap opens a map for one call of f.
func liveWithMap(ctx context.Context, g *liveRig, cc copycat.CopyCat, name string, f func(*kv.Map[[]byte]) error) error {
	m, err := kv.Open[[]byte](ctx, cc, name)
	if err != nil {
		return err
	}
	defer g.close(m)
	return f(m)
}

// liveWithStore makes a node the store's only server for one call of f. An open store costs CPU time even when idle.
func liveWithStore(ctx context.Context, g *liveRig, cc copycat.CopyCat, f func(*sharded.Store[[]byte]) error) error {
	store, err := sharded.Open[[]byte](ctx, cc, liveStore, sharded.WithShards(1), sharded.WithTakeoverAfter(time.Second))
	if err != nil {
		return err
	}
	defer g.close(store)
	return f(store)
}

// put writes a key to a map or to the store.
func (g *liveRig) put(ctx context.Context, cc copycat.CopyCat, name, key string) error {
	if name == liveStore {
		return liveWithStore(ctx, g, cc, func(store *sharded.Store[[]byte]) error {
			_, err := store.Put(ctx, key, nil)
			return err
		})
	}
	return liveWithMap(ctx, g, cc, name, func(m *kv.Map[[]byte]) error {
		_, err := m.Put(ctx, key, nil)
		return err
	})
}

// grow raises the store's number of shards.
func (g *liveRig) grow(ctx context.Context, cc copycat.CopyCat, shards int) error {
	return liveWithStore(ctx, g, cc, func(store *sharded.Store[[]byte]) error { return store.Grow(ctx, shards) })
}

// liveKeys is a set of keys.
type liveKeys map[string]bool

// without returns the keys that are in none of the others, sorted.
func (k liveKeys) without(others ...liveKeys) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(k)), func(key string) bool {
		return slices.ContainsFunc(others, func(other liveKeys) bool { return other[key] })
	})
}

// keys reads all keys of a map or of the store, linearizably.
func (g *liveRig) keys(ctx context.Context, cc copycat.CopyCat, name string) (liveKeys, error) {
	keys := liveKeys{}
	if name == liveStore {
		return keys, liveWithStore(ctx, g, cc, func(store *sharded.Store[[]byte]) error {
			for query := (sharded.Query{}); ; {
				page, err := store.List(ctx, query)
				for _, entry := range page.Entries {
					keys[entry.Key] = true
				}
				if err != nil || page.Next == "" {
					return err
				}
				query.After = page.Next
			}
		})
	}
	return keys, liveWithMap(ctx, g, cc, name, func(m *kv.Map[[]byte]) error {
		for key, err := range m.Keys(ctx, kv.Span{}) {
			if err != nil {
				return err
			}
			keys[key] = true
		}
		return nil
	})
}
