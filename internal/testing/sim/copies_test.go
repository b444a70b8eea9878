//go:build system

package sim

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sort"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/structure/feed"
	"github.com/copycat-replication/copycat/internal/testing/history"
	"github.com/copycat-replication/copycat/internal/testing/history/register"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// TestCopies runs state machines with events, durable resume, read levels and digests under random faults.
// Every third seed has a read delay. Replay a seed with -run TestCopies -sim.seed N -sim.seeds 1.
func TestCopies(t *testing.T) {
	seen := make(map[string]int)
	for i := range (*seeds + 1) / 2 {
		if err := runCopies(Plan{Seed: *firstSeed + i, Groups: 1}, seen); err != nil {
			t.Fatalf("seed %d: %v", *firstSeed+i, err)
		}
	}
	t.Log(sorted(seen))
	for _, what := range []string{"events", "gaps", "changes after a resume", "linearizable reads", "stale reads", "reads by position", "outvoted copies"} {
		if seen[what] == 0 && *seeds > 4 {
			t.Errorf("no %s", what)
		}
	}
}

// copiesWorkload has one program on each node, all on one structure.
type copiesWorkload struct {
	s         *Sim
	structure id.Structure
	seen      map[string]int
	programs  map[*node]*copyProgram
	databases map[*node][]copyRecord

	proposed     []time.Time // value v at index v-1
	applied      []appliedChange
	reads        []porcupine.Operation
	token        copyRecord // what some program has read last, and its Position afterwards
	taints       uint64
	wrongDigests int    // that wrong copies have computed
	checked      uint64 // index of the newest snapshot that was inspected
	allPresent   bool   // every copy answers in time
	idle         bool   // nobody proposes
}

// copyProgram is one subscription with a writer, a reader and a listener.
type copyProgram struct {
	*stateCopy
	life     uint64
	m        *raftgroup.Manual
	ended    bool
	listener *feed.Cursor[uint64]
	heard    uint64
}

func (w *copiesWorkload) failf(format string, args ...any) { w.s.must(fmt.Errorf(format, args...)) }

func runCopies(plan Plan, seen map[string]int) error {
	s, end, err := newSim(plan, options())
	defer end()
	if err != nil {
		return err
	}
	w := &copiesWorkload{s: s, structure: id.Structure{15: 99}, seen: seen, programs: map[*node]*copyProgram{}, databases: map[*node][]copyRecord{}}
	g := api.Genesis{Group: id.Group{Structure: w.structure}, Members: map[id.Replica]id.Node{}, Options: api.Options{SnapshotEntries: 60}}
	if plan.Seed%3 == 2 {
		g.Options.ReadDelay = 100 * time.Millisecond
	}
	copy(g.Token[:], w.structure[:])
	for i, n := range s.nodes[:3] {
		g.Members[id.Replica(i+1)] = n.id
	}
	for _, n := range s.nodes {
		s.must(n.found(g))
	}
	for _, f := range plan.schedule() {
		s.after(f.at, func() { s.fault(f) })
	}
	w.tend()
	s.runUntil(s.now.Add(plan.faulty()), nil)
	s.quiet = true
	if err := s.calm(); err != nil {
		return err
	}
	w.finish()
	w.checkReads()
	return errors.Join(s.errs...)
}

// tend starts missing programs, and during the faults ends or corrupts one now and then.
func (w *copiesWorkload) tend() {
	s := w.s
	for _, n := range s.nodes {
		switch p := w.programs[n]; {
		case !n.up || n.paused:
		case p == nil || !p.runs():
			w.start(n)
		case !s.quiet && s.chance(0.02):
			p.m.Leave()
		case !s.quiet && s.chance(0.01):
			p.corrupt()
		}
	}
	w.inspectSnapshots()
	s.after(200*time.Millisecond, w.tend)
}

func (w *copiesWorkload) start(n *node) {
	c := &stateCopy{w: w, n: n, events: feed.New[uint64](8)}
	cfg := api.SubscriptionConfig{Structure: w.structure, Machine: c, Progress: c.events, Join: true}
	if n.number%3 != 0 {
		cfg.Machine = &durableCopy{stateCopy: c}
	}
	m, err := n.host.SubscribeManually(cfg)
	if w.s.must(err); err != nil {
		return
	}
	p := &copyProgram{stateCopy: c, life: n.life, m: m, listener: c.events.After(api.Position{})}
	if old := w.programs[n]; old != nil && old.heard > 0 {
		p.heard, p.listener = old.heard, c.events.After(w.applied[old.heard-1].event)
	}
	w.programs[n] = p
	p.repeat(30*time.Millisecond, p.poll)
	p.repeat(400*time.Millisecond, p.listen)
	p.loop(p.write)
	p.loop(p.read)
}

func (p *copyProgram) runs() bool { return p.n.up && p.n.life == p.life && !p.ended }

func (p *copyProgram) corrupt() {
	p.w.taints++
	p.taint = p.w.taints
}

// repeat calls f at random intervals while the program runs.
func (p *copyProgram) repeat(longest time.Duration, f func()) {
	p.w.s.after(p.w.s.between(0, longest), func() {
		if !p.runs() {
			return
		}
		if !p.n.paused {
			f()
		}
		p.repeat(longest, f)
	})
}

// loop is repeat for a function that waits.
func (p *copyProgram) loop(f func(*raftgroup.Subscription)) {
	busy := false
	p.repeat(250*time.Millisecond, func() {
		if !busy && !p.w.idle {
			busy = true
			tasks{p.n}.Go(func() { f(p.m.Subscription()); busy = false })
		}
	})
}

func (p *copyProgram) poll() {
	_, _, p.ended = p.m.Poll()
	for err, ok := p.m.NextError(); ok; err, ok = p.m.NextError() {
		e, diverged := errors.AsType[*api.DivergenceError](err)
		outvoted := diverged && e.Own && !slices.Contains(e.Tied, p.n.id.String())
		switch {
		case diverged && e.Replayed && p.w.wrongDigests > 0 && !p.w.allPresent: // only wrong copies may have voted
			p.w.seen["replays that differ"]++
		case errors.Is(err, raftgroup.ErrForeignPosition), diverged && p.w.taints == 0, outvoted && p.taint == 0:
			p.w.failf("node %d was wrongly told: %w", p.n.number, err)
		case outvoted && !p.outvoted:
			p.outvoted = true
			p.w.seen["outvoted copies"]++
		}
	}
	p.n.work()
}

// listen checks that each event follows the last one, or a gap that covers those in between.
func (p *copyProgram) listen() {
	w := p.w
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	for {
		at, number, err := p.listener.Next(ctx)
		gap, missed := errors.AsType[*feed.GapError](err)
		switch {
		case missed:
			w.seen["gaps"]++
			p.heard = max(p.heard, uint64(sort.Search(len(w.applied), func(i int) bool { return w.applied[i].event.Compare(gap.Resume) > 0 })))
		case err != nil:
			return
		case number != p.heard+1 || at != w.applied[p.heard].event:
			w.failf("node %d heard event %d at %s after event %d", p.n.number, number, at, p.heard)
		default:
			w.seen["events"]++
			p.heard++
		}
	}
}

// write proposes one or two values. Only those that a copy applies enter the history, so errors do not matter.
func (p *copyProgram) write(sub *raftgroup.Subscription) {
	next := func() []byte {
		p.w.proposed = append(p.w.proposed, p.w.s.now)
		return binary.BigEndian.AppendUint64(nil, uint64(len(p.w.proposed)))
	}
	if p.w.s.chance(0.2) {
		_ = sub.Send(context.Background(), next())
	}
	_, _ = sub.ProposeAndWait(context.Background(), next())
}

// read records a read as linearizable from the earliest time that its level allows.
func (p *copyProgram) read(sub *raftgroup.Subscription) {
	const bound = 600 * time.Millisecond
	w, token := p.w, p.w.token
	ctx, cancel := tasks{p.n}.Within(context.Background(), 500*time.Millisecond)
	defer cancel()
	var err error
	from, kind := w.s.now, "linearizable reads"
	switch choice := w.s.rng.IntN(3); {
	case choice == 0:
		from, kind = from.Add(-bound), "stale reads"
		err = sub.ReadFresh(ctx, bound)
	case choice == 1 && token.state.Changes > 0:
		from, kind = w.proposed[w.applied[token.state.Changes-1].value-1], "reads by position"
		if err = sub.ReadAtLeast(ctx, token.at); err == nil && p.state.Changes < token.state.Changes {
			w.failf("node %d read %d changes with a position that covers %d", p.n.number, p.state.Changes, token.state.Changes)
		}
		if w.s.now.Sub(from) > 2*bound {
			return // checked above; the search is exponential in overlapping reads
		}
	default:
		err = sub.ReadBarrier(ctx)
	}
	if err != nil {
		return
	}
	w.seen[kind]++
	key := w.s.rng.Uint32N(copyKeys)
	w.token = copyRecord{p.state, sub.Position()}
	w.reads = append(w.reads, porcupine.Operation{
		Input: register.Input{Op: history.OpRead, Key: key}, Output: history.ID{Seq: p.state.Values[key]},
		Call: from.UnixNano(), Return: w.s.now.UnixNano(),
	})
}

func (w *copiesWorkload) checkReads() {
	ops := w.reads
	for _, c := range w.applied {
		ops = append(ops, porcupine.Operation{
			Input: register.Input{Op: history.OpPut, Key: uint32(c.value % copyKeys), ID: history.ID{Seq: c.value}},
			Call:  w.proposed[c.value-1].UnixNano(), Return: c.when.UnixNano(),
		})
	}
	if result := porcupine.CheckOperationsTimeout(register.Model(), ops, registerTime); result != porcupine.Ok {
		w.failf("the history of %d reads and %d writes is %s", len(w.reads), len(w.applied), result)
	}
}

// inspectSnapshots reads each snapshot that a replica has adopted.
func (w *copiesWorkload) inspectSnapshots() {
	for _, n := range w.s.nodes {
		if !n.up {
			continue
		}
		st, _ := n.host.GroupStatus(w.structure)
		if st.Snapshot.Index <= w.checked {
			continue
		}
		for _, local := range n.log.Groups() {
			data, _, err := readSnapshot(n.snaps, local.Group, st.Snapshot)
			if err != nil {
				continue // another group, or a disk fault
			}
			var file copySnapshot
			if _, err := binary.Decode(data, binary.BigEndian, &file); err != nil || file.Forbidden {
				w.failf("node %d adopted %s, which holds %+v (%v)", n.number, st.Snapshot, file, err)
			}
			w.checked = st.Snapshot.Index
			w.seen["adopted snapshots"]++
		}
	}
}

// await runs until a condition holds for every node's program.
func (w *copiesWorkload) await(what string, holds func(*copyProgram) bool) bool {
	lags := func(n *node) bool { p := w.programs[n]; return p == nil || !p.runs() || !holds(p) }
	w.s.runUntil(w.s.now.Add(birthBound), func() bool { return !slices.ContainsFunc(w.s.nodes, lags) })
	i := slices.IndexFunc(w.s.nodes, lags)
	if i >= 0 {
		w.failf("after the faults, node %d did not %s", i+1, what)
	}
	return i < 0
}

// finish replaces all programs, and then corrupts the leader's copy, which must be caught.
func (w *copiesWorkload) finish() {
	var old []*copyProgram
	for _, n := range w.s.nodes {
		if p := w.programs[n]; p != nil && p.runs() {
			old = append(old, p)
			p.m.Leave()
		}
	}
	status := func(p *copyProgram) api.GroupStatus { st, _ := p.n.host.GroupStatus(w.structure); return st }
	snapshots := func(n int) bool {
		want := w.seen["adopted snapshots"] + n
		return w.await("get further snapshots", func(*copyProgram) bool { return w.seen["adopted snapshots"] >= want })
	}
	rebuilt := func(p *copyProgram) bool {
		return !slices.Contains(old, p) && p.m.Session() != 0 && status(p).Divergence == nil
	}
	if !w.await("rebuild its copy", rebuilt) || !snapshots(1) {
		return
	}
	wrong := w.programs[w.s.nodes[max(slices.IndexFunc(w.s.nodes, func(n *node) bool { return status(w.programs[n]).IsLeader }), 0)]]
	w.allPresent = true
	wrong.corrupt()
	w.await("report the wrong copy", func(p *copyProgram) bool {
		e := status(p).Divergence
		return wrong.outvoted && e != nil && slices.Equal(e.Outvoted, []string{wrong.n.id.String()})
	})
	snapshots(1)
	w.idle = true
	w.await("hear every event", func(p *copyProgram) bool { return p.heard == uint64(len(w.applied)) && p.state.Changes == p.heard })
}
