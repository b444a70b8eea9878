package hosttest_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// actor is a state machine made of functions; what is nil does nothing.
type actor struct {
	apply   func(first uint64, changes [][]byte) []any
	capture func() (func(io.Writer) error, error)
	restore func(io.Reader) error
}

func (a *actor) Apply(first uint64, changes [][]byte) []any {
	if a.apply == nil {
		return nil
	}
	return a.apply(first, changes)
}

func (a *actor) Capture() (func(io.Writer) error, error) {
	if a.capture == nil {
		return func(io.Writer) error { return nil }, nil
	}
	return a.capture()
}

func (a *actor) Restore(from io.Reader) error {
	if a.restore == nil {
		_, err := io.Copy(io.Discard, from)
		return err
	}
	return a.restore(from)
}

// act has a state machine subscribe on the first of n nodes.
func act(t *testing.T, n int, cfg api.SubscriptionConfig, opt api.Options) (*rig.Cluster, id.Structure, *raftgroup.Subscription) {
	t.Helper()
	c := rig.New(t, n, 1)
	c.StartAll()
	cfg.Structure = rig.Structure(7)
	c.Born(cfg.Structure, n, opt)
	sub, err := c.Nodes[0].Host.Subscribe(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return c, cfg.Structure, sub
}

func mustPropose(t testing.TB, sub *raftgroup.Subscription, n int) {
	t.Helper()
	for i := range n {
		if _, err := sub.ProposeAndWait(t.Context(), fmt.Append(nil, i)); err != nil {
			t.Fatal(err)
		}
	}
}

// TestNothingIsAppliedAfterAShutdown, though much waits, and each call returns soon.
func TestNothingIsAppliedAfterAShutdown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var applied atomic.Int64
		c, _, sub := act(t, 1, api.SubscriptionConfig{Machine: &actor{apply: func(uint64, [][]byte) []any {
			time.Sleep(50 * time.Millisecond)
			applied.Add(1)
			return nil
		}}}, api.Options{})
		for i := range 300 {
			if err := sub.Send(t.Context(), fmt.Append(nil, i)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Millisecond) // an entry each
		}
		c.StopAll()
		at := applied.Load()
		time.Sleep(time.Minute)
		if now := applied.Load(); now != at {
			t.Errorf("%d calls when the host had closed, %d a minute later", at, now)
		}
	})
}

// TestSendEndsWithItsSubscription, though errors that nobody reads fill the window.
func TestSendEndsWithItsSubscription(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _, sub := act(t, 3, api.SubscriptionConfig{Machine: &actor{}, Window: 20_000, ProposalTimeout: 3 * time.Second}, api.Options{})
		mustPropose(t, sub, 1)
		c.Partition(c.Nodes[:1], c.Nodes[1:])
		sent := 0
		for full := false; !full; sent++ {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			full = sub.Send(ctx, make([]byte, 36)) != nil
			cancel()
		}
		time.Sleep(10 * time.Second)
		c.Partition(c.Nodes)
		time.Sleep(30 * time.Second) // all of them are void now
		blocked := make(chan error, 1)
		go func() { blocked <- sub.Send(t.Context(), make([]byte, 10_000)) }()
		time.Sleep(time.Second)
		if err := sub.Unsubscribe(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := <-blocked; !errors.Is(err, api.ErrNeverCommitted) {
			t.Errorf("who waited for room: %v", err)
		}
		reported := 1 // the one that did not fit
		for err := range sub.Errors() {
			if errors.Is(err, api.ErrProposalExpired) {
				reported++
			}
		}
		if reported != sent {
			t.Errorf("%d proposals, %d of them reported, though late", sent, reported)
		}
	})
}

// TestBarrierOfABrokenStateMachine fails: what it would wait for is not applied.
func TestBarrierOfABrokenStateMachine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, _, ls := ledgers(t, api.Options{})
		mustPropose(t, ls[1].sub, 1)
		gate := make(chan struct{})
		ls[1].panicAt("poison")
		ls[1].holdAt(gate)
		if _, err := ls[0].sub.ProposeAndWait(t.Context(), []byte("poison")); err != nil {
			t.Fatal(err)
		}
		got := make(chan error, 1)
		go func() { got <- ls[1].sub.ReadBarrier(t.Context()) }()
		time.Sleep(time.Second)
		close(gate)
		if err := <-got; !errors.Is(err, api.ErrStateMachine) {
			t.Errorf("got %v", err)
		}
	})
}

// TestStateMachineThatEndsItsGoroutine, as a test does that fails in it, says so.
func TestStateMachineThatEndsItsGoroutine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, _, sub := act(t, 1, api.SubscriptionConfig{Machine: &actor{apply: func(uint64, [][]byte) []any { runtime.Goexit(); return nil }}}, api.Options{})
		if _, err := sub.ProposeAndWait(t.Context(), []byte("x")); !errors.Is(err, api.ErrNoResult) {
			t.Errorf("who waited: %v", err)
		}
		var said error
		for err := range sub.Errors() {
			said = errors.Join(said, err)
		}
		if !errors.Is(said, api.ErrStateMachine) {
			t.Errorf("errors: %v", said)
		}
	})
}

// TestCutShortSnapshots: who writes a state and ignores that the writer fails makes
// neither a snapshot nor a base of half of it.
func TestCutShortSnapshots(t *testing.T) {
	t.Parallel()
	t.Run("base", func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			_, _, sub := act(t, 1, api.SubscriptionConfig{Machine: &actor{capture: func() (func(io.Writer) error, error) {
				return func(w io.Writer) error {
					for range 33 {
						_, _ = io.Copy(w, io.LimitReader(bytes.NewReader(make([]byte, 1<<20)), 1<<20)) // by ReadFrom, if w has it
					}
					return nil
				}, nil
			}}}, api.Options{})
			if err := <-sub.Errors(); !errors.Is(err, api.ErrBaseTooLarge) || !errors.Is(err, api.ErrStateMachine) {
				t.Errorf("got %v", err)
			}
		})
	})
	t.Run("shutdown", func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			c := rig.New(t, 3, 1)
			c.Tune = func(cfg *raftgroup.Config) { cfg.SnapshotBandwidth = 64 << 20 }
			s := c.Born(rig.Structure(7), 3, api.Options{SnapshotEntries: 50})
			closing, lines := make(chan struct{}), 0
			var begun atomic.Bool
			m := &actor{apply: func(_ uint64, changes [][]byte) []any { lines += len(changes); return nil }}
			m.capture = func() (func(io.Writer) error, error) {
				n := lines
				begun.Store(n > 0)
				return func(w io.Writer) error {
					for i := range n {
						if i == n/2 {
							<-closing
						}
						fmt.Fprintln(w, i) //nolint:errcheck // that is the point
					}
					return nil
				}, nil
			}
			sub, err := c.Nodes[0].Host.Subscribe(api.SubscriptionConfig{Structure: s, Machine: m})
			if err != nil {
				t.Fatal(err)
			}
			mustPropose(t, sub, 60)
			c.Wait(time.Minute, "a capture", begun.Load)
			go func() { time.Sleep(300 * time.Millisecond); close(closing) }()
			if err := c.Nodes[0].Host.Close(); err != nil { // its network lives on for a moment
				t.Fatal(err)
			}
			var restored atomic.Int64
			if _, err = c.Nodes[1].Host.Subscribe(api.SubscriptionConfig{Structure: s, Machine: &actor{restore: func(from io.Reader) error {
				state, err := io.ReadAll(from)
				restored.Store(int64(bytes.Count(state, []byte("\n"))))
				return err
			}}}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
			if n := restored.Load(); n > 0 && n < 50 {
				t.Errorf("a snapshot of 50 lines and more has %d", n)
			}
		})
	})
}

// TestEachCaptureIsWritten, also if there is no file for it, so that what it holds is
// let go of; and one that panics leaves no file open.
func TestEachCaptureIsWritten(t *testing.T) {
	t.Parallel()
	for _, panics := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			var captured, written atomic.Int64
			c, _, sub := act(t, 1, api.SubscriptionConfig{Machine: &actor{capture: func() (func(io.Writer) error, error) {
				captured.Add(1)
				return func(io.Writer) error {
					if written.Add(1) > 1 && panics {
						panic("no")
					}
					return nil
				}, nil
			}}}, api.Options{SnapshotEntries: 50})
			mustPropose(t, sub, 1)
			disk := c.Nodes[0].FS
			if !panics {
				disk.SetFault(func(_ memfs.Op, name string, _, _ int64) error {
					if strings.Contains(name, "make-") {
						return errors.New("no room")
					}
					return nil
				})
			}
			mustPropose(t, sub, 200)
			time.Sleep(time.Minute)
			if n := captured.Load(); n < 2 || n != written.Load() {
				t.Errorf("%d captured, %d written", n, written.Load())
			}
			for _, name := range disk.OpenFiles() {
				if strings.Contains(name, "make-") {
					t.Errorf("%s is open still", name)
				}
			}
			disk.SetFault(nil)
		})
	}
}

// TestRestoreThatNeverSucceeds can be left, by its user and with its structure.
func TestRestoreThatNeverSucceeds(t *testing.T) {
	t.Parallel()
	for _, deleted := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c, s, ls := ledgers(t, api.Options{SnapshotEntries: 50})
			mustPropose(t, ls[0].sub, 120)
			time.Sleep(time.Minute)
			late := newLedger(t)
			late.failing = math.MaxInt
			late.subscribe(c.Nodes[1], s)
			time.Sleep(10 * time.Second)
			if deleted {
				if _, err := c.Nodes[0].Host.EndGroup(t.Context(), s, birth(t, c.Nodes[0], s)); err != nil {
					t.Fatal(err)
				}
			} else {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				if err := late.sub.Unsubscribe(ctx); err != nil {
					t.Error(err)
				}
			}
			for err := range late.sub.Errors() { // ends
				if cutShort := deleted && errors.Is(err, api.ErrUndelivered); !errors.Is(err, api.ErrStateMachine) && !errors.Is(err, api.ErrDeleted) && !cutShort {
					t.Error(err)
				}
			}
		})
	}
}

// TestRestoreWaitsForAFile: when the snapshot cannot be opened again after a failure,
// Restore is not called with one that is closed.
func TestRestoreWaitsForAFile(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, s, ls := ledgers(t, api.Options{SnapshotEntries: 50})
		mustPropose(t, ls[0].sub, 120)
		time.Sleep(time.Minute)
		disk := c.Nodes[1].FS
		var calls atomic.Int64
		sub, err := c.Nodes[1].Host.Subscribe(api.SubscriptionConfig{Structure: s, Machine: &actor{restore: func(from io.Reader) error {
			if calls.Add(1) == 1 {
				disk.SetFault(func(op memfs.Op, name string, _, _ int64) error {
					if op == memfs.OpOpen && strings.Contains(name, "snapshots") {
						return errors.New("too many open files")
					}
					return nil
				})
				return errors.New("not now")
			}
			_, err := io.Copy(io.Discard, from)
			return err
		}}})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(3500 * time.Millisecond)
		disk.SetFault(nil)
		mustPropose(t, sub, 1)
		if n := calls.Load(); n != 2 {
			t.Errorf("%d calls of Restore, want 2", n)
		}
	})
}

// TestBarrierOfWhatIsDeleted says so, on whichever node.
func TestBarrierOfWhatIsDeleted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, s, ls := ledgers(t, api.Options{})
		c.Net.SetLatency(20 * time.Millisecond)
		ended := make(chan error, len(ls))
		for _, l := range ls {
			mustPropose(t, l.sub, 1)
			go func() {
				for {
					if err := l.sub.ReadBarrier(t.Context()); err != nil {
						ended <- err
						return
					}
				}
			}()
		}
		if _, err := c.Nodes[0].Host.EndGroup(t.Context(), s, birth(t, c.Nodes[0], s)); err != nil {
			t.Fatal(err)
		}
		for range ls {
			if err := <-ended; !errors.Is(err, api.ErrDeleted) {
				t.Errorf("got %v", err)
			}
		}
	})
}

// TestProposeKnowsWhy: errors of proposals have the cause in them, and a context that has
// ended before the call has nothing proposed.
func TestProposeKnowsWhy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _, ls := ledgers(t, api.Options{})
		mustPropose(t, ls[0].sub, 1)
		over, cancel := context.WithCancel(t.Context())
		cancel()
		_, err := ls[0].sub.ProposeAndWait(over, []byte("late"))
		for _, err := range []error{err, ls[0].sub.Send(over, []byte("late"))} {
			if !errors.Is(err, api.ErrNeverCommitted) || !errors.Is(err, context.Canceled) {
				t.Errorf("with a context that has ended: %v", err)
			}
		}
		ls[1].panicAt("poison")
		mustPropose(t, ls[1].sub, 1)
		_, _ = ls[1].sub.ProposeAndWait(t.Context(), []byte("poison"))
		time.Sleep(time.Second)
		if _, err := ls[1].sub.ProposeAndWait(t.Context(), []byte("after")); !errors.Is(err, api.ErrStateMachine) {
			t.Errorf("after a panic: %v", err)
		}
		if err := ls[1].sub.ReadBarrier(t.Context()); !errors.Is(err, api.ErrStateMachine) {
			t.Errorf("a read after a panic: %v", err)
		}
		c.Partition(c.Nodes[:1], c.Nodes[1:])
		waiting := make(chan error, 1)
		go func() {
			_, err := ls[0].sub.ProposeAndWait(t.Context(), []byte("cut off"))
			waiting <- err
		}()
		within, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		_, err = ls[0].sub.ProposeAndWait(within, []byte("cut off for too long"))
		for _, err := range []error{err, ls[0].sub.ReadBarrier(within)} {
			if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "no leader: 1 of 3 voters are up") {
				t.Errorf("without a quorum: %v", err)
			}
		}
		c.StopAll()
		if err := <-waiting; !errors.Is(err, api.ErrOutcomeUnknown) || !errors.Is(err, api.ErrClosed) {
			t.Errorf("at the shutdown: %v", err)
		}
	})
}

// TestProposedWhileItIsDeleted: what comes too late for the deletion of its structure says so.
func TestProposedWhileItIsDeleted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, s, ls := ledgers(t, api.Options{})
		for _, l := range ls {
			mustPropose(t, l.sub, 1)
		}
		c.Partition(c.Nodes[:1], c.Nodes[1:])
		waiting := make(chan error, 1)
		go func() {
			_, err := ls[0].sub.ProposeAndWait(t.Context(), []byte("cut off"))
			waiting <- err
		}()
		within, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := c.Nodes[1].Host.EndGroup(within, s, birth(t, c.Nodes[1], s)); err != nil {
			t.Fatal(err)
		}
		c.Net.Heal()
		if err := <-waiting; !errors.Is(err, api.ErrNeverCommitted) || !errors.Is(err, api.ErrDeleted) {
			t.Error(err)
		}
	})
}

// TestWriteOfASnapshotFails: with an error of its own, or by ending its goroutine as t.Fatal does. Both are told.
func TestWriteOfASnapshotFails(t *testing.T) {
	t.Parallel()
	for _, fail := range []func() error{func() error { return io.ErrShortWrite }, func() error { runtime.Goexit(); return nil }} {
		synctest.Test(t, func(t *testing.T) {
			applied := false
			m := &actor{apply: func(uint64, [][]byte) []any { applied = true; return nil }}
			m.capture = func() (func(io.Writer) error, error) {
				if applied {
					return func(io.Writer) error { return fail() }, nil
				}
				return func(io.Writer) error { return nil }, nil
			}
			_, _, sub := act(t, 1, api.SubscriptionConfig{Machine: m}, api.Options{SnapshotEntries: 50})
			mustPropose(t, sub, 60)
			select {
			case err := <-sub.Errors():
				if !errors.Is(err, api.ErrStateMachine) {
					t.Errorf("got %v", err)
				}
			case <-time.After(time.Minute):
				t.Error("nothing is told")
			}
		})
	}
}
