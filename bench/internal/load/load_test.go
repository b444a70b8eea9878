//go:build system

package load

import (
	"context"
	"encoding/binary"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func testPlan() Plan {
	return Plan{Nodes: 3, Structures: 2, Payload: 32, Outstanding: 10, Proposers: AtLeader, Seconds: 0.2, Warmup: 0.05}
}

// echo is a System that applies everything at every node at once, in order.
type echo struct {
	load    *Load
	leader  int
	queues  []chan []byte // by structure
	done    chan struct{}
	serving sync.WaitGroup
	// alter may drop, repeat or change what is applied at a node.
	alter func(node int, payload []byte) [][]byte
	// refuse is what becomes of all proposals, if set: accepted first, and given up.
	refuse error
}

func newEcho(l *Load, alter func(int, []byte) [][]byte) *echo {
	e := &echo{load: l, leader: 1, done: make(chan struct{}), alter: alter}
	for s := range l.plan.Structures {
		q := make(chan []byte, 64)
		e.queues = append(e.queues, q)
		e.serving.Go(func() { e.serve(s, q) })
	}
	return e
}

func (e *echo) serve(structure int, q chan []byte) {
	for {
		select {
		case p := <-q:
			for n := range e.load.plan.Nodes {
				all := [][]byte{p}
				if e.alter != nil {
					all = e.alter(n, p)
				}
				for _, p := range all {
					e.load.Consumer(n, structure).Applied(p)
				}
			}
		case <-e.done:
			return
		}
	}
}

func (e *echo) Leader(int) (int, error) { return e.leader, nil }

func (e *echo) Propose(node, structure int, p []byte) error {
	if e.refuse != nil {
		e.load.Consumer(node, structure).Failed(p, e.refuse)
		return nil
	}
	select {
	case e.queues[structure] <- p:
		return nil
	case <-e.done:
		return errors.New("closed")
	}
}

func (e *echo) Close() error {
	close(e.done)
	e.serving.Wait()
	return nil
}

func run(t *testing.T, p Plan, alter func(int, []byte) [][]byte) Outcome {
	t.Helper()
	return runLoad(t, New(p), alter)
}

func runLoad(t *testing.T, l *Load, alter func(int, []byte) [][]byte) Outcome {
	t.Helper()
	if err := l.plan.Validate(); err != nil {
		t.Fatal(err)
	}
	e := newEcho(l, alter)
	if err := l.Run(t.Context(), e, Hooks{}); err != nil {
		t.Fatal(err)
	}
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
	return l.Outcome()
}

func TestCaptureWritesTheSnapshotOfItsMoment(t *testing.T) {
	t.Parallel()
	for _, state := range []int64{0, 100, 2*templateBytes + 5} {
		p := testPlan()
		p.State = state
		c, change := New(p).Consumer(1, 0), make([]byte, p.Payload)
		binary.LittleEndian.PutUint64(change, 1)
		c.Applied(change)
		want, write := c.Snapshot(), c.Capture()
		binary.LittleEndian.PutUint64(change, 2)
		c.Applied(change)
		var got strings.Builder
		if err := write(&got); err != nil || got.String() != string(want) {
			t.Errorf("a state of %d bytes: wrote %d, want the snapshot's %d: %v", state, got.Len(), len(want), err)
		}
	}
}

func TestCutShortEndsALoadWithoutErrors(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := testPlan()
		p.Seconds, p.Rate = 900, 100
		l := New(p)
		time.AfterFunc(2500*time.Millisecond, l.CutShort)
		o := runLoad(t, l, nil)
		if o.Errors() > 0 || o.Ops < 200 || o.Ops > 260 || l.Age() > 4*time.Second {
			t.Errorf("%d operations in %v, and %d errors: %v", o.Ops, l.Age(), o.Errors(), o.FirstError)
		}
	})
}

func TestLoadCountsWhatIsApplied(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testLoadCounts)
}

// slowly has a system take some time, of a bubble's: in it, nothing else would
// let the time pass.
func slowly(node int, p []byte) [][]byte {
	if node == 0 {
		time.Sleep(50 * time.Microsecond)
	}
	return [][]byte{p}
}

func testLoadCounts(t *testing.T) {
	for _, where := range []Proposers{AtLeader, AtFollower, AtAll} {
		for _, outstanding := range []int{1, 10, 300} {
			p := testPlan()
			p.Proposers, p.Outstanding = where, outstanding
			o := run(t, p, slowly)
			if o.Errors() != 0 || o.Warnings != 0 || o.FirstError != nil {
				t.Errorf("%s, %d outstanding: errors in %+v", where, outstanding, o)
			}
			var sum uint64
			for _, n := range o.PerSecond {
				sum += n
			}
			if o.Ops == 0 || sum != o.Ops {
				t.Errorf("%s, %d outstanding: %d operations, %d by second", where, outstanding, o.Ops, sum)
			}
			if n := uint64(o.Latency.TotalCount()); n == 0 || n > o.Ops+uint64(outstanding) || n+uint64(outstanding) < o.Ops {
				t.Errorf("%s, %d outstanding: %d latencies of %d operations", where, outstanding, n, o.Ops)
			}
			if o.Slowest <= 0 || o.Slowest < time.Duration(o.Latency.ValueAtQuantile(50))/2 {
				t.Errorf("%s, %d outstanding: slowest %v, median %v", where, outstanding, o.Slowest, time.Duration(o.Latency.ValueAtQuantile(50)))
			}
		}
	}
}

// TestLoadSeesBrokenOrder: a system that loses, repeats or swaps on any node is found out.
func TestLoadSeesBrokenOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testBrokenOrder)
}

func testBrokenOrder(t *testing.T) {
	number := func(p []byte) uint64 { return binary.LittleEndian.Uint64(p) & sequenceMask }
	var held []byte
	for name, alter := range map[string]func(int, []byte) [][]byte{
		"lost on another node": func(n int, p []byte) [][]byte {
			if n == 2 && number(p) == 7 {
				return nil
			}
			return [][]byte{p}
		},
		"repeated on its own node": func(n int, p []byte) [][]byte {
			if n == 1 && number(p) == 7 {
				return [][]byte{p, p}
			}
			return [][]byte{p}
		},
		"swapped": func(n int, p []byte) [][]byte {
			switch {
			case n == 0 && number(p) == 7:
				held = p
				return nil
			case n == 0 && number(p) == 8:
				return [][]byte{p, held}
			}
			return [][]byte{p}
		},
		"cut": func(n int, p []byte) [][]byte {
			if n == 0 && number(p) == 7 {
				return [][]byte{p[:4], p}
			}
			return [][]byte{p}
		},
	} {
		p := testPlan()
		p.Structures, p.Outstanding, p.Seconds = 1, 4, 0.02
		o := run(t, p, func(node int, payload []byte) [][]byte { return alter(node, slowly(node, payload)[0]) })
		if o.Broken == 0 || !errors.Is(o.FirstError, errOrder) {
			t.Errorf("%s: %d broken, first error %v", name, o.Broken, o.FirstError)
		}
	}
}

// TestUnordered: of a system that keeps no order, losses and repetitions are errors,
// and the order is none. A repetition was counted too late once to be told.
func TestUnordered(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for what, broken := range map[string]uint64{"swapped": 0, "lost": 1, "repeated": 1, "one lost, another repeated": 2} {
			p := testPlan()
			p.Structures, p.Outstanding, p.Seconds = 1, 4, 0.02
			l := New(p)
			l.Unordered()
			var held []byte
			o := runLoad(t, l, func(node int, payload []byte) [][]byte {
				seq := binary.LittleEndian.Uint64(payload) & sequenceMask
				switch slowly(node, payload); {
				case node != 2:
				case what == "swapped" && seq == 7:
					held = payload
					return nil
				case what == "swapped" && seq == 8:
					return [][]byte{payload, held}
				case strings.Contains(what, "lost") && seq == 7:
					return nil
				case strings.Contains(what, "repeated") && seq == 9:
					return [][]byte{payload, payload}
				}
				return [][]byte{payload}
			})
			if o.Broken != broken {
				t.Errorf("%s: %d broken, want %d; the first error: %v", what, o.Broken, broken, o.FirstError)
			}
		}
	})
}

// TestLoadOfStuckSystem: a run on a system that takes nothing ends when it is
// cancelled, and its lanes when the system is closed.
func TestLoadOfStuckSystem(t *testing.T) {
	t.Parallel()
	p := testPlan()
	p.Outstanding, p.Seconds = 1000, 3600
	l := New(p)
	e := &echo{load: l, done: make(chan struct{}), queues: []chan []byte{make(chan []byte), make(chan []byte)}}
	ctx, cancel := context.WithCancelCause(t.Context())
	why := errors.New("somebody has had enough")
	err := l.Run(ctx, e, Hooks{Start: func() { cancel(why) }})
	if !errors.Is(err, why) {
		t.Errorf("run ended with %v", err)
	}
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
	if o := l.Outcome(); o.Ops != 0 || o.Warnings != 0 {
		t.Errorf("outcome of nothing: %+v", o)
	}
}

// TestFailedProposalsGoOn: a failed proposal makes room for the next, is
// counted, and may be missing from the order.
func TestFailedProposalsGoOn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testFailedProposals)
}

func testFailedProposals(t *testing.T) {
	p := testPlan()
	p.Structures, p.Outstanding = 1, 1
	l := New(p)
	boom := errors.New("boom")
	var e *echo
	e = newEcho(l, func(n int, payload []byte) [][]byte {
		if binary.LittleEndian.Uint64(payload)&sequenceMask == 5 {
			if n == e.leader {
				l.Consumer(n, 0).Failed(payload, boom)
			}
			return nil
		}
		return slowly(n, payload)
	})
	if err := l.Run(t.Context(), e, Hooks{}); err != nil {
		t.Fatal(err)
	}
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
	o := l.Outcome()
	if o.Failed != 1 || o.Broken != 0 || o.Unfinished != 0 || !errors.Is(o.FirstError, boom) || o.Ops < 10 {
		t.Errorf("outcome %+v", o)
	}
}

// closed is a System that takes no proposals.
type closed struct{ *echo }

func (closed) Propose(int, int, []byte) error { return errDone }

// TestEndedLane: a proposer that its system turned away has put no load on, which
// is an error of the run.
func TestEndedLane(t *testing.T) {
	t.Parallel()
	l := New(testPlan())
	e := newEcho(l, nil)
	if err := l.Fill(t.Context(), closed{e}, 100); err != nil {
		t.Fatal(err)
	}
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
	if o := l.Outcome(); o.Failed != 2 || !errors.Is(o.FirstError, errDone) {
		t.Errorf("%d failed of two lanes, the first error: %v", o.Failed, o.FirstError)
	}
}

// undecided is a System that has no leader at first.
type undecided struct {
	*echo
	questions int
}

func (u *undecided) Leader(structure int) (int, error) {
	if u.questions++; u.questions < 100 {
		return 0, errors.New("no node leads it")
	}
	return u.echo.Leader(structure)
}

// TestWithoutLeader: an election in the moment that the load begins does not end the run.
func TestWithoutLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := New(testPlan())
		if err := l.place(t.Context(), &undecided{echo: &echo{leader: 2}}); err != nil || l.lanes[0].node != 2 {
			t.Errorf("%d lanes, %v", len(l.lanes), err)
		}
	})
}

// TestLostProposal: one that no node applies is missing everywhere, which is told
// once, and not as an error of each node's order.
func TestLostProposal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := testPlan()
		p.Structures, p.Outstanding = 1, 4
		o := run(t, p, func(n int, payload []byte) [][]byte {
			if binary.LittleEndian.Uint64(payload)&sequenceMask == 5 {
				return nil
			}
			return slowly(n, payload)
		})
		if o.Unfinished != 1 || o.Broken != 0 || !errors.Is(o.FirstError, errUnfinished) {
			t.Errorf("%d unfinished, %d broken, the first error: %v", o.Unfinished, o.Broken, o.FirstError)
		}
	})
}

// TestLostElsewhere: as many numbers of another process may be missing as have failed there, and no more.
func TestLostElsewhere(t *testing.T) {
	t.Parallel()
	l := New(testPlan())
	third := make([]byte, l.plan.Payload)
	binary.LittleEndian.PutUint64(third, laneTag(l.plan, 1, 0)|3)
	l.Consumer(0, 0).Applied(third)
	for lost := range uint64(3) {
		if l.LostElsewhere(lost); l.Outcome().Broken != 2-lost {
			t.Errorf("two missing, %d lost: %d broken", lost, l.Outcome().Broken)
		}
	}
}

// TestStallOverTheEnd: a silence that outlasts the window counts whole. Else no
// failover would ever take longer than what is left of the window.
func TestStallOverTheEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := testPlan()
		p.Structures, p.Outstanding, p.Seconds, p.Warmup = 1, 1, 2, 0
		o := run(t, p, func(n int, payload []byte) [][]byte {
			if binary.LittleEndian.Uint64(payload)&sequenceMask == 1000 && n == 0 {
				time.Sleep(10 * time.Second)
			}
			return slowly(n, payload)
		})
		if o.Silence < 10*time.Second || o.Silence > 11*time.Second {
			t.Errorf("nothing was applied for %v, want ten seconds", o.Silence)
		}
	})
}

// TestRestoreSettles: what a snapshot holds of the own proposals was applied by it.
func TestRestoreSettles(t *testing.T) {
	t.Parallel()
	p := testPlan()
	l := New(p)
	l.end = int64(time.Hour)
	l.plan.Seconds = 3600
	c := l.Consumer(1, 0)
	ln := newLane(l, 1, 0, 8)
	c.take(ln, &latencies{hist: newHistogram()})
	for seq := uint64(1); seq <= 8; seq++ {
		ln.ring.put(seq, l.now()+1)
		ln.sent.Store(seq)
	}
	other := l.Consumer(2, 0)
	l.plan.State = 1000
	if n := len(other.Snapshot()); n != 24 {
		t.Errorf("%d bytes of state before anything is applied", n)
	}
	for seq := uint64(1); seq <= 6; seq++ {
		other.Applied(binary.LittleEndian.AppendUint64(nil, ln.tag|seq)) // too short: counted as broken
		payload := make([]byte, p.Payload)
		binary.LittleEndian.PutUint64(payload, ln.tag|seq)
		other.Applied(payload)
	}
	if other.broken != 6 {
		t.Errorf("%d broken, want the 6 of a wrong size", other.broken)
	}
	if n := len(other.Snapshot()); n != 1000 {
		t.Errorf("%d bytes of state", n)
	}
	if err := c.Restore(other.Snapshot()); err != nil {
		t.Fatal(err)
	}
	if ln.done.Load() != 6 || c.applied != 6 || c.last[1].Load() != 6 || c.broken != 0 {
		t.Errorf("done %d, applied %d, last %v, broken %d", ln.done.Load(), c.applied, c.last[1].Load(), c.broken)
	}
	if err := c.Restore([]byte("short")); err == nil {
		t.Error("a snapshot of 5 bytes was loaded")
	}
}

func TestPlanReportsAllFaults(t *testing.T) {
	t.Parallel()
	err := Plan{Nodes: 0, Structures: 0, Payload: 7, Outstanding: 0, Proposers: "nobody", Warmup: -1}.Validate()
	for _, what := range []string{"nodes", "structures", "payload", "outstanding", "proposers", "seconds", "warmup"} {
		if err == nil || !strings.Contains(err.Error(), what) {
			t.Errorf("%s is not in %v", what, err)
		}
	}
	if err := testPlan().Validate(); err != nil {
		t.Error(err)
	}
}

// TestOutstandingIsDealt: all of it, evenly, to the lanes that there are.
func TestOutstandingIsDealt(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ structures, outstanding, lanes int }{{1, 7, 1}, {4, 10, 4}, {4, 3, 3}, {64, 4096, 64}} {
		p := testPlan()
		p.Structures, p.Outstanding = c.structures, c.outstanding
		l := New(p)
		if err := l.place(t.Context(), &echo{leader: 2}); err != nil {
			t.Fatal(err)
		}
		sum, least, most := uint64(0), l.lanes[0].window, l.lanes[0].window
		for _, ln := range l.lanes {
			sum, least, most = sum+ln.window, min(least, ln.window), max(most, ln.window)
			if ln.node != 2 {
				t.Errorf("lane at node %d, the leader is 2", ln.node)
			}
		}
		if len(l.lanes) != c.lanes || sum != uint64(c.outstanding) || most-least > 1 {
			t.Errorf("%+v: %d lanes, %d in all, %d to %d each", c, len(l.lanes), sum, least, most)
		}
	}
}

// TestImportIsNotMeasured: an import has its own size and rate, and its slow changes are in no latency.
func TestImportIsNotMeasured(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := testPlan()
		p.Seconds, p.Warmup, p.Rate, p.ImportPayload, p.ImportRate = 2, 0, 100, 100_000, 10
		o := run(t, p, func(node int, payload []byte) [][]byte {
			if node == 0 && len(payload) == p.ImportPayload {
				time.Sleep(50 * time.Millisecond)
			}
			return slowly(node, payload)
		})
		if o.Errors() > 0 || o.Ops != 200 || o.Imported != 20 || o.Latency.Max() > int64(time.Millisecond) || o.Silence > 11*time.Millisecond {
			t.Errorf("%+v, slowest in the histogram %v", o, time.Duration(o.Latency.Max()))
		}
	})
}

// TestRestartedNodeReplaysItsProposals: only those beyond its predecessor's last are foreign.
func TestRestartedNodeReplaysItsProposals(t *testing.T) {
	t.Parallel()
	l := New(testPlan())
	l.Restarted(1, 2)
	for seq, broken := range []uint64{0, 0, 1} {
		payload := make([]byte, l.plan.Payload)
		binary.LittleEndian.PutUint64(payload, laneTag(l.plan, 1, 0)|uint64(seq+1))
		if l.Consumer(1, 0).Applied(payload); l.Outcome().Broken != broken {
			t.Errorf("number %d: %+v", seq+1, l.Outcome())
		}
	}
}

// The harness stops a node once Handed says that it has all changes.
func TestOvertakenChangesAreNotHandedYet(t *testing.T) {
	t.Parallel()
	l := New(testPlan())
	l.Unordered()
	c, payload := l.Consumer(1, 0), make([]byte, l.plan.Payload)
	for i, seq := range []uint64{1, 4, 3, 2} {
		binary.LittleEndian.PutUint64(payload, laneTag(l.plan, 0, 0)|seq)
		if c.Applied(payload); c.Handed() != uint64(i+1) {
			t.Errorf("Handed is %d after %d changes", c.Handed(), i+1)
		}
	}
}
