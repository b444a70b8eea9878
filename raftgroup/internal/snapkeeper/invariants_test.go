package snapkeeper

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
)

// A fault begins in the middle of a period of writes. What it returns ends it.
type fault func(w *world, victim *node) (end func())

var faults = []struct {
	name  string
	begin fault
}{
	{"none", func(*world, *node) func() { return func() {} }},
	{"restart", func(_ *world, n *node) func() { n.start(); return func() {} }},
	{"outage", func(w *world, n *node) func() { w.stop(n); return n.start }},
	{"lost voter", func(w *world, n *node) func() { w.stop(n); return n.wipe }},
	{"lost file", func(_ *world, n *node) func() { delete(n.files, n.named[0]); return func() {} }},
	{"file lost during an outage", func(w *world, n *node) func() { w.stop(n); delete(n.files, n.named[0]); return n.start }},
	{"full disk", func(w *world, _ *node) func() { w.isShort = true; return func() { w.isShort = false } }},
	{"full WAL", func(w *world, _ *node) func() { w.isWALLow = true; return func() { w.isWALLow = false } }},
	{"new leader", func(w *world, n *node) func() { w.elect(n); return func() {} }},
}

func (w *world) elect(n *node) { w.leader, w.requests = n, Requests{} }

func (w *world) stop(n *node) {
	if n.up = false; n == w.leader {
		w.elect(n.others()[w.rng.IntN(len(w.nodes)-1)])
	}
}

// run lets so many seconds pass, with a write in each or in none.
func (w *world) run(seconds int, writes bool) {
	for range seconds {
		if writes {
			w.write()
		}
		w.tick()
	}
}

// checkSpares is invariant 1.
func (w *world) checkSpares() error {
	for _, n := range w.nodes {
		continuesFrom := func(other *node) bool {
			held := other.keeper.Held()
			return other.files[held] && held.Index+1 >= n.first
		}
		if n.first > 1 && !slices.ContainsFunc(n.others(), continuesFrom) {
			return fmt.Errorf("the log of node %d begins at %d, and no other node has a snapshot from which it continues", n.replica, n.first)
		}
	}
	return nil
}

// checkBounds is invariant 2.
func (w *world) checkBounds() error {
	bound := w.end().Options.SnapshotBytes + 4*uint64(w.size)
	for _, n := range w.nodes {
		if bytes := (w.end().Commits - w.log[n.first-1].state.Commits) * entrySize; bytes > bound && !w.isStored {
			return fmt.Errorf("node %d keeps %d MiB of log", n.replica, bytes/mib)
		}
	}
	return nil
}

// checkIdle is invariants 3 and 4.
func (w *world) checkIdle() error {
	for _, n := range w.nodes {
		held := n.keeper.Held()
		switch {
		case n.isWaiting || n.applied != w.end().Index || !n.keeper.IsIdle():
			return fmt.Errorf("node %d is at %d of %d, holds %d and wants %d", n.replica, n.applied, w.end().Index, held.Index, n.keeper.fetch.wanted.Index)
		case held != n.named[0] || held.Index != 0 && !n.files[held] || n.first > held.Index+1:
			return fmt.Errorf("node %d cannot start from %s and its log from %d", n.replica, held, n.first)
		case slices.ContainsFunc(slices.Collect(maps.Values(n.pins)), func(pins int) bool { return pins > 0 }):
			return fmt.Errorf("node %d still pins %v", n.replica, n.pins)
		}
	}
	return nil
}

var invariantSeeds = flag.Int("snapkeeper.seeds", 12, "the number of seeds of TestInvariants")

func TestInvariants(t *testing.T) {
	t.Parallel()
	optional := 0
	for seed := range *invariantSeeds {
		rng := fixture.Seeded(uint64(seed))
		sites := []string{"abc", "aab", "aabbc", "abcde", "aaa"}[seed%5]
		w, story := newWorld(t, rng, sites), []string{sites}
		stretch := 1
		if seed%4 == 3 { // a state that extends its skipped log
			w.size, stretch = 6*stateSize, 6
			story = append(story, "a large state")
		}
		for range 8 {
			f, victim := faults[rng.IntN(len(faults))], w.nodes[rng.IntN(len(w.nodes))]
			if rng.IntN(2) == 0 {
				victim = w.leader // it produces the snapshots, and may be their only holder
			}
			story = append(story, fmt.Sprintf("%s at node %d", f.name, victim.replica))
			w.isStored = false
			w.run(rng.IntN(30*stretch), true)
			if w.isStored = rng.IntN(2) == 0; w.isStored {
				story = append(story, "without subscribers")
			}
			end := f.begin(w, victim)
			w.run(rng.IntN(60), !w.isStored)
			end()
			w.run(300, false)
			if err := cmp.Or(w.checkIdle(), w.checkSpares(), w.checkBounds()); err != nil {
				t.Errorf("seed %d, after %q: %v", seed, story, err)
				break
			}
		}
		optional += w.optional
	}
	if optional == 0 {
		t.Error("no snapshot was optional")
	}
}
