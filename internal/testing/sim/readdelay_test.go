//go:build system

package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// readDelays are drawn at each creation and change. The shortest is too short for a slow network.
var readDelays = []time.Duration{0, 40 * time.Millisecond, 250 * time.Millisecond, 250 * time.Millisecond, 600 * time.Millisecond, 1500 * time.Millisecond}

// TestReadDelay checks that reads with a read delay are linearizable under random faults, while the delay is
// changed and the structure is deleted and created again. Each clock runs 1/12 fast or 1/12 slow.
// Replay a seed with -run 'TestReadDelay$' -sim.seed N -sim.seeds 1.
func TestReadDelay(t *testing.T) {
	seen := make(map[string]int)
	for seed := *firstSeed; seed < *firstSeed+(*seeds+1)/2; seed++ {
		if err := runReadDelay(seed, seen); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
	t.Log(sorted(seen))
	if seen["local reads"] < seen["reads"]/3 {
		t.Error("fewer than a third of the reads were local")
	}
	for _, what := range []string{"writes", "restores", "channel deliveries", "raised", "lowered", "deletions", "suspends", "leader changes"} {
		if seen[what] == 0 && *seeds > 4 {
			t.Errorf("no %s", what)
		}
	}
}

// delayWorkload has programs on all nodes use one structure, which the catalog creates.
type delayWorkload struct {
	*Sim
	structure *structure
	seen      map[string]int
	programs  []*delayProgram
	histories delayHistories
	proposed  []time.Time   // value v at index v-1
	delay     time.Duration // as last set
	idle      bool          // nobody reads

	startCallers func(*delayProgram) // starts the readers and writers of a state machine
}

func runReadDelay(seed uint64, seen map[string]int) error {
	s, end, err := newSim(Plan{Seed: seed, Groups: 1, Nodes: 3 + int(seed%3)}, options())
	defer end()
	if err != nil {
		return err
	}
	s.structures = []structure{{id: id.Structure{15: 77}, born: true}} // the only one that the fault "silence" picks
	w := &delayWorkload{Sim: s, structure: &s.structures[0], seen: seen, histories: delayHistories{}}
	w.startCallers = func(p *delayProgram) {
		p.repeat(40*time.Millisecond, p.read)
		p.repeat(w.between(200*time.Millisecond, 4*time.Second), p.write)
	}
	for i, n := range s.nodes {
		n.mono.slew = time.Duration(1 - 2*((i+int(seed))%2))
	}
	s.runUntil(s.now.Add(time.Second), nil)
	start := s.now
	for _, f := range s.plan.schedule() {
		if f.number%3 == 0 { // with all of them, few reads would find a leader
			s.after(f.at, func() { s.fault(f) })
		}
	}
	w.tend()
	w.administer()
	s.runUntil(start.Add(s.plan.faulty()), nil)
	s.quiet = true
	s.must(s.calm())
	w.finish()
	return errors.Join(append(s.errs, w.histories.check())...)
}

// tend gives each node a state machine and a channel subscriber, and replaces one now and then.
func (w *delayWorkload) tend() {
	w.programs = slices.DeleteFunc(w.programs, func(p *delayProgram) bool { return !p.runs() })
	for _, n := range w.nodes {
		for _, channels := range []bool{false, true} {
			i := slices.IndexFunc(w.programs, func(p *delayProgram) bool { return p.n == n && p.channels == channels })
			switch {
			case !n.up || n.paused:
			case i < 0 && w.watch.lives(w.structure.id) != 0:
				w.startProgram(n, channels)
			case i >= 0 && w.programs[i].m != nil && !w.quiet && w.chance(0.01):
				w.programs[i].m.Leave()
			}
		}
	}
	w.after(100*time.Millisecond, w.tend)
}

// administer makes one change after another. Often a node is cut off or suspended just before,
// so that it keeps serving what it has cached.
func (w *delayWorkload) administer() {
	if w.quiet {
		return
	}
	w.after(w.between(300*time.Millisecond, 2500*time.Millisecond), w.administer)
	order := w.rng.Perm(len(w.nodes))
	n, victim := w.nodes[order[0]], w.nodes[order[1]]
	if !n.up || n.paused {
		return
	}
	switch lasts := w.between(100*time.Millisecond, 2*time.Second); {
	case w.chance(0.3):
		w.after(lasts, w.isolate(victim))
	case w.chance(0.3) && victim.up && !victim.paused && victim.mono.stoppedAt.IsZero():
		w.seen["suspends"]++
		w.after(lasts, victim.suspend())
	}
	delay := readDelays[w.rng.IntN(len(readDelays))]
	tasks{n}.Go(func() { // errors are expected, since there are faults
		ctx, cancel := tasks{n}.Within(context.Background(), 5*time.Second)
		defer cancel()
		switch {
		case w.watch.lives(w.structure.id) == 0:
			_ = w.create(ctx, n, delay)
		case w.chance(0.12):
			w.recreate(ctx, n, delay)
		case w.chance(0.3):
			w.changeLeader(ctx, n)
		default:
			_ = w.alter(ctx, n, delay)
		}
	})
}

func (w *delayWorkload) create(ctx context.Context, n *node, delay time.Duration) error {
	_, err := n.svc.Create(ctx, w.structure.id, api.Options{Voters: 3, SnapshotEntries: 10, ReadDelay: delay}, n.pick)
	if err == nil {
		w.delay = delay
	}
	return err
}

func (w *delayWorkload) recreate(ctx context.Context, n *node, delay time.Duration) {
	birth := w.watch.lives(w.structure.id)
	if deleteStructure(ctx, n.svc, w.structure.id) == nil {
		w.seen["deletions"]++
		w.histories.deleted(birth, w.now)
		_ = w.create(ctx, n, delay)
	}
}

func (w *delayWorkload) alter(ctx context.Context, n *node, delay time.Duration) error {
	if _, err := n.host.Alter(ctx, w.structure.id, readDelayChange(delay)); err != nil {
		return err
	}
	if delay > w.delay {
		w.seen["raised"]++
	} else if delay < w.delay {
		w.seen["lowered"]++
	}
	w.delay = delay
	return nil
}

// changeLeader has the leader transfer its leadership to a node, or crash and restart.
func (w *delayWorkload) changeLeader(ctx context.Context, to *node) {
	for _, n := range w.nodes {
		if st, _ := n.host.GroupStatus(w.structure.id); !n.up || n.paused || n == to || !st.IsLeader {
			continue
		}
		w.seen["leader changes"]++
		if w.chance(0.5) {
			tasks{n}.Go(func() { _ = n.host.TransferLeadership(ctx, w.structure.id, to.id) })
		} else {
			w.after(0, func() { n.crash(w.rng); w.restart(n)() })
		}
		return
	}
}

// finish checks that, after the faults, every node reads without waiting, and the group quiesces when the reads stop.
func (w *delayWorkload) finish() {
	await := func(what string, holds func(*node) bool) {
		all := func() bool { return !slices.ContainsFunc(w.nodes, func(n *node) bool { return !holds(n) }) }
		if w.runUntil(w.now.Add(birthBound), all); !all() {
			w.broken("after the faults, not all nodes %s", what)
		}
	}
	w.runUntil(w.now.Add(6*time.Second), nil) // pending changes end
	var set time.Time
	n := w.nodes[0]
	tasks{n}.Go(func() {
		for set.IsZero() {
			ctx, cancel := tasks{n}.Within(context.Background(), time.Second)
			if w.create(ctx, n, 250*time.Millisecond) == nil || w.alter(ctx, n, 250*time.Millisecond) == nil {
				set = w.now
			}
			_ = tasks{n}.Await(ctx, nil)
			cancel()
		}
	})
	await("read without waiting", func(n *node) bool {
		return !set.IsZero() && slices.ContainsFunc(w.programs, func(p *delayProgram) bool {
			return p.n == n && p.runs() && p.instant.After(set.Add(2*time.Second))
		})
	})
	w.idle = true
	await("quiesce", func(n *node) bool { st, _ := n.host.GroupStatus(w.structure.id); return st.Quiet })
}

func (w *delayWorkload) failf(n *node, format string, args ...any) {
	w.broken("node %d: %s", n.number, fmt.Sprintf(format, args...))
}
