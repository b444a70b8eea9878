package hosttest_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// ledger is a state machine whose state is the list of its changes. The result of a
// change is its place in it.
type ledger struct {
	t   testing.TB
	sub *raftgroup.Subscription

	mu        sync.Mutex
	lines     []string
	applied   map[string]bool // of lines: those that came by Apply
	restored  int
	captured  int
	failing   int           // so many restores fail
	panicking string        // change that Apply cannot take
	gate      chan struct{} // Apply waits for it; nil: it does not
	slow      chan struct{} // snapshots are written once it is closed; nil: at once
}

func newLedger(t testing.TB) *ledger { return &ledger{t: t, applied: make(map[string]bool)} }

func (l *ledger) subscribe(n *rig.Node, s id.Structure) *ledger {
	l.t.Helper()
	sub, err := n.Host.Subscribe(api.SubscriptionConfig{Structure: s, Machine: l})
	if err != nil {
		l.t.Fatal(err)
	}
	l.sub = sub
	return l
}

// panicAt has Apply panic at a change from now on.
func (l *ledger) panicAt(change string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.panicking = change
}

// holdAt has Apply wait for a gate from now on.
func (l *ledger) holdAt(gate chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.gate = gate
}

// failRestores has the next n calls of Restore fail.
func (l *ledger) failRestores(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failing = n
}

// restores counts the calls of Restore that have succeeded.
func (l *ledger) restores() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.restored
}

func (l *ledger) Apply(first uint64, changes [][]byte) (results []any) {
	l.mu.Lock()
	gate := l.gate
	l.mu.Unlock()
	if gate != nil {
		<-gate
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if int(first) != len(l.lines)+1 {
		l.t.Errorf("commit %d is applied to a state of %d", first, len(l.lines))
	}
	for _, c := range changes {
		if l.panicking != "" && string(c) == l.panicking {
			panic("cannot take " + l.panicking)
		}
		l.lines, l.applied[string(c)] = append(l.lines, string(c)), true
		clear(c) // they are the state machine's own
		results = append(results, len(l.lines))
	}
	return results
}

func (l *ledger) Capture() (func(io.Writer) error, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.captured++
	lines, slow := slices.Clone(l.lines), l.slow
	return func(w io.Writer) error {
		if slow != nil {
			<-slow
		}
		for _, line := range lines {
			if _, err := fmt.Fprintln(w, line); err != nil {
				return err
			}
		}
		return nil
	}, nil
}

func (l *ledger) Restore(r io.Reader) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failing > 0 {
		l.failing--
		return errors.New("no room for it")
	}
	l.restored++
	l.lines = nil
	for s := bufio.NewScanner(r); s.Scan(); {
		l.lines = append(l.lines, s.Text())
	}
	return nil
}

func (l *ledger) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.lines)
}

func (l *ledger) count() int { return len(l.all()) }

// drainErrors takes what lies in the error channel.
func (l *ledger) drainErrors() (out []error) {
	for {
		select {
		case err, ok := <-l.sub.Errors():
			if !ok {
				return out
			}
			out = append(out, err)
		default:
			return out
		}
	}
}

// ledgers has three nodes subscribe to one structure with state machines.
func ledgers(t *testing.T, opt api.Options) (*rig.Cluster, id.Structure, []*ledger) {
	c := rig.New(t, 3, 1)
	s := c.Born(rig.Structure(7), 3, opt)
	var ls []*ledger
	for _, n := range c.Nodes {
		ls = append(ls, newLedger(t).subscribe(n, s))
	}
	return c, s, ls
}

func sameLedgers(t testing.TB, ls ...*ledger) {
	t.Helper()
	for i, l := range ls[1:] {
		if !slices.Equal(l.all(), ls[0].all()) {
			t.Fatalf("state machine %d differs from the first one", i+1)
		}
	}
}

// TestStateMachines: what many propose on three nodes is applied in one order
// everywhere, and each proposer gets the result of its own change, while snapshots are
// made, the network loses messages, and a node is restarted.
func TestStateMachines(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, s, ls := ledgers(t, api.Options{SnapshotEntries: 200})
		c.Net.SetLoss(0.05)
		const proposers, each = 5, 100
		var working sync.WaitGroup
		for n, l := range ls {
			for p := range proposers {
				working.Go(func() {
					for i := range each {
						line := fmt.Sprintf("%d-%d-%d", n, p, i)
						place, err := l.sub.ProposeAndWait(t.Context(), []byte(line))
						if errors.Is(err, api.ErrNoResult) {
							continue // it came with a snapshot
						}
						if err != nil {
							t.Errorf("%s: %v", line, err)
							return
						}
						if got := l.all()[place.(int)-1]; got != line {
							t.Errorf("the result of %s is the place of %s", line, got)
						}
					}
				})
			}
		}
		working.Wait()
		const all = 3 * proposers * each
		c.Wait(time.Minute, "all applied everywhere", func() bool {
			return ls[0].count() == all && ls[1].count() == all && ls[2].count() == all
		})
		sameLedgers(t, ls...)
		if ls[0].captured+ls[1].captured+ls[2].captured < 4 {
			t.Error("no snapshot was made")
		}
		c.Wait(time.Minute, "a snapshot to restart from", func() bool { // the network may have lost its transfer
			g, ok := c.Nodes[1].Host.Group(s)
			return ok && g.Status().Snapshot.Index > 0
		})
		c.Nodes[1].Stop()
		c.Nodes[1].Start()
		again := newLedger(t).subscribe(c.Nodes[1], s)
		c.Wait(time.Minute, "all applied after the restart", func() bool { return again.count() == all })
		sameLedgers(t, ls[0], again)
		if again.restored != 1 {
			t.Errorf("restored %d times", again.restored)
		}
	})
}

// TestSendKeepsOrder: what one goroutine sends is applied in that order, and
// Unsubscribe waits for all of it.
func TestSendKeepsOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _, ls := ledgers(t, api.Options{})
		l := ls[2]
		const n = 5000
		for i := range n {
			if err := l.sub.Send(t.Context(), fmt.Append(nil, i)); err != nil {
				t.Fatal(err)
			}
		}
		if err := l.sub.Unsubscribe(t.Context()); err != nil {
			t.Fatal(err)
		}
		for i, line := range l.all() {
			if line != fmt.Sprint(i) {
				t.Fatalf("change %d is %s", i, line)
			}
		}
		if l.count() != n {
			t.Fatalf("%d of %d applied", l.count(), n)
		}
		for _, err := range []error{
			l.sub.Send(t.Context(), []byte("late")),
			func() error { _, err := l.sub.ProposeAndWait(t.Context(), []byte("late")); return err }(),
		} {
			if !errors.Is(err, api.ErrNeverCommitted) || !errors.Is(err, api.ErrClosed) {
				t.Errorf("after the end: %v", err)
			}
		}
		if err := l.sub.ReadBarrier(t.Context()); !errors.Is(err, api.ErrClosed) {
			t.Errorf("read after the end: %v", err)
		}
		c.StopAll()
		if errs := l.drainErrors(); len(errs) > 0 {
			t.Errorf("errors: %v", errs)
		}
	})
}

// TestReadBarrier: what is committed anywhere before a barrier is applied here behind
// it, on a follower too, and one that nobody can confirm waits for as long as its context.
func TestReadBarrier(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _, ls := ledgers(t, api.Options{})
		c.Net.SetLatency(20 * time.Millisecond)
		for i := range 60 {
			writer, reader := ls[i%3], ls[(i+i/3+1)%3]
			line := fmt.Sprint("line ", i)
			if _, err := writer.sub.ProposeAndWait(t.Context(), []byte(line)); err != nil {
				t.Fatal(err)
			}
			var reading sync.WaitGroup
			for range 4 {
				reading.Go(func() {
					if err := reader.sub.ReadBarrier(t.Context()); err != nil {
						t.Error(err)
					}
					if !slices.Contains(reader.all(), line) {
						t.Errorf("%s is committed, and not here behind a barrier", line)
					}
				})
			}
			reading.Wait()
			if i == 30 {
				time.Sleep(time.Minute) // the group rests, and has to wake
			}
		}
		c.Partition(c.Nodes[:1], c.Nodes[1:])
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if err := ls[0].sub.ReadBarrier(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("without a quorum: %v", err)
		}
		ctx, cancel = context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if _, err := ls[0].sub.ProposeAndWait(ctx, []byte("from the minority")); !errors.Is(err, api.ErrOutcomeUnknown) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("without a quorum: %v", err)
		}
		c.Net.Heal()
		if err := ls[0].sub.ReadBarrier(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// TestChangesGoOnBesideASnapshot: while one is written, changes are applied that it
// does not have, and who loads it gets those from the log.
func TestChangesGoOnBesideASnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, s, ls := ledgers(t, api.Options{SnapshotEntries: 100})
		for _, l := range ls { // which have all begun by then
			if _, err := l.sub.ProposeAndWait(t.Context(), []byte("begun")); err != nil {
				t.Fatal(err)
			}
		}
		slow := make(chan struct{})
		for _, l := range ls {
			l.mu.Lock()
			l.slow = slow
			l.mu.Unlock()
		}
		propose := func(n int) {
			for i := range n {
				if _, err := ls[0].sub.ProposeAndWait(t.Context(), fmt.Append(nil, i)); err != nil {
					t.Fatal(err)
				}
			}
		}
		captured := func() int {
			n := 0
			for _, l := range ls {
				l.mu.Lock()
				n += l.captured
				l.mu.Unlock()
			}
			return n
		}
		before := captured()
		propose(150)
		c.Wait(time.Minute, "a snapshot", func() bool { return captured() > before })
		propose(50) // none of which waits for it
		close(slow)
		c.Wait(time.Minute, "the snapshot everywhere", func() bool {
			for _, n := range c.Nodes {
				if g, ok := n.Host.Group(s); !ok || g.Status().Snapshot.Index == 0 {
					return false
				}
			}
			return true
		})
		late := newLedger(t).subscribe(c.Nodes[2], s)
		c.Wait(time.Minute, "all of it for one that comes late", func() bool { return late.count() == 203 })
		sameLedgers(t, ls[0], late)
		if late.restored != 1 {
			t.Errorf("restored %d times", late.restored)
		}
	})
}

// TestRestoreThatFails is tried again, and nothing is applied before.
func TestRestoreThatFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, s, ls := ledgers(t, api.Options{SnapshotEntries: 50})
		for i := range 120 {
			if _, err := ls[0].sub.ProposeAndWait(t.Context(), fmt.Append(nil, i)); err != nil {
				t.Fatal(err)
			}
		}
		c.Wait(time.Minute, "a snapshot", func() bool {
			g, ok := c.Nodes[1].Host.Group(s)
			return ok && g.Status().Snapshot.Index > 0
		})
		late := newLedger(t)
		late.failing = 3
		late.subscribe(c.Nodes[1], s)
		c.Wait(time.Minute, "all of it", func() bool { return late.count() == 120 })
		sameLedgers(t, ls[0], late)
		errs := late.drainErrors()
		if len(errs) != 3 || !errors.Is(errs[0], api.ErrStateMachine) || !strings.Contains(errs[0].Error(), "no room for it") {
			t.Errorf("errors: %v", errs)
		}
	})
}

// TestPanickingStateMachine: it ends its own subscription, which says why, and settles
// what was proposed; the others go on.
func TestPanickingStateMachine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _, ls := ledgers(t, api.Options{})
		ls[1].panicAt("poison")
		if _, err := ls[1].sub.ProposeAndWait(t.Context(), []byte("poison")); !errors.Is(err, api.ErrNoResult) {
			t.Errorf("its own change: %v", err)
		}
		c.Wait(time.Minute, "the end of the subscription", func() bool {
			return errors.Is(ls[1].sub.Send(t.Context(), []byte("late")), api.ErrNeverCommitted)
		})
		var said error
		for err := range ls[1].sub.Errors() {
			said = errors.Join(said, err)
		}
		if !errors.Is(said, api.ErrStateMachine) || !strings.Contains(said.Error(), "cannot take poison") {
			t.Errorf("errors: %v", said)
		}
		for _, l := range []*ledger{ls[0], ls[2]} {
			if _, err := l.sub.ProposeAndWait(t.Context(), []byte("and on")); err != nil {
				t.Error(err)
			}
		}
		c.Wait(time.Minute, "the others", func() bool { return ls[0].count() == 3 && ls[2].count() == 3 })
	})
}

// TestShutdownLeavesAStateMachineBehind: one that does not return holds up neither the
// shutdown nor who waits for a result.
func TestShutdownLeavesAStateMachineBehind(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _, ls := ledgers(t, api.Options{})
		gate := make(chan struct{})
		defer close(gate)
		if _, err := ls[0].sub.ProposeAndWait(t.Context(), []byte("first")); err != nil {
			t.Fatal(err)
		}
		ls[0].holdAt(gate) // nothing is applied now
		got := make(chan error, 1)
		go func() {
			_, err := ls[0].sub.ProposeAndWait(t.Context(), []byte("second"))
			got <- err
		}()
		c.Wait(time.Minute, "the second change at another node", func() bool { return ls[1].count() == 2 })
		time.Sleep(11 * time.Second)
		if errs := ls[0].drainErrors(); len(errs) != 1 || !errors.Is(errs[0], api.ErrSlowConsumer) {
			t.Errorf("errors: %v", errs)
		}
		began := time.Now()
		host := c.Nodes[0].Host
		c.StopAll()
		if took := time.Since(began); took > 5*time.Second {
			t.Errorf("the shutdown took %s", took)
		}
		if err := <-got; !errors.Is(err, api.ErrNoResult) || !errors.Is(err, api.ErrClosed) {
			t.Errorf("who waited: %v", err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if running := host.AwaitMachines(ctx); len(running) != 1 || ctx.Err() == nil {
			t.Errorf("AwaitMachines has returned %v, and its context has %v", running, ctx.Err())
		}
		if err := ls[0].sub.Unsubscribe(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Unsubscribe beside a running call: %v", err)
		}
	})
}

// TestStateMachinesBesideChannels: both kinds of subscription see the same.
func TestStateMachinesBesideChannels(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 2, 1)
		s := c.Born(rig.Structure(7), 1, api.Options{SnapshotEntries: 50})
		j := subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s})
		l := newLedger(t).subscribe(c.Nodes[0], s)
		go j.propose("j", 200)
		for i := range 200 {
			if err := l.sub.Send(t.Context(), fmt.Appendf(nil, "l-%d", i)); err != nil {
				t.Fatal(err)
			}
		}
		c.Wait(time.Minute, "all of both", func() bool { return j.count() == 400 && l.count() == 400 })
		if !slices.Equal(j.all(), l.all()) {
			t.Error("they differ")
		}
	})
}
