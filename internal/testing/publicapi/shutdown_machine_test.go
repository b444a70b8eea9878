package publicapi

import (
	"context"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/lock"
)

// slowCalls are the calls of a state machine in which Shutdown can find it.
var slowCalls = []string{"base", "Apply", "Restore", "Capture", "snapshot"}

// hookedMachine runs hook in the first call of one kind.
type hookedMachine struct {
	call     string
	hook     func()
	once     sync.Once
	entered  chan struct{}
	returned atomic.Bool
	applied  atomic.Bool
}

func (m *hookedMachine) enter(call string) {
	if call == m.call {
		m.once.Do(func() {
			close(m.entered)
			m.hook()
			m.returned.Store(true)
		})
	}
}

func (m *hookedMachine) Apply(uint64, [][]byte) []any {
	m.applied.Store(true)
	m.enter("Apply")
	return nil
}

func (m *hookedMachine) Restore(io.Reader) error {
	m.enter("Restore")
	return nil
}

func (m *hookedMachine) Capture() (func(io.Writer) error, error) {
	calls := [2]string{"base", ""}
	if m.applied.Load() {
		calls = [2]string{"Capture", "snapshot"}
	}
	m.enter(calls[0])
	return func(w io.Writer) error {
		m.enter(calls[1])
		_, err := io.WriteString(w, calls[0])
		return err
	}, nil
}

// reachCall returns once a new state machine runs hook inside a call.
func reachCall(ctx context.Context, t *testing.T, cc copycat.CopyCat, call string, hook func()) (*hookedMachine, *copycat.Subscription) {
	m := &hookedMachine{call: call, hook: hook, entered: make(chan struct{})}
	if call == "Restore" { // another subscriber brings the base
		rig.Must(rig.Must(cc.Subscribe(textID, &hookedMachine{}))(t).Propose(ctx, []byte("a")))(t)
	}
	sub := rig.Must(cc.Subscribe(textID, m))(t)
	go func() {
		if _, err := sub.Propose(ctx, []byte("a")); err == nil {
			_ = copycat.TakeSnapshot(ctx, cc, textID) // Shutdown interrupts it
		}
	}()
	select {
	case <-m.entered:
	case <-ctx.Done():
		t.Fatalf("%s was not called", call)
	}
	return m, sub
}

func TestShutdownWaitsForARunningCall(t *testing.T) {
	for _, call := range slowCalls {
		t.Run(call, func(t *testing.T) {
			simulate(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
				m, _ := reachCall(ctx, t, c.Node(0), call, func() { time.Sleep(20 * time.Second) })
				began := time.Now()
				c.Node(0).Shutdown()
				rig.Equal(t, m.returned.Load(), true)
				rig.Equal(t, time.Since(began).Round(time.Second), 20*time.Second)
			})
		})
	}
}

func TestShutdownInsideACallDoesNotWaitForItself(t *testing.T) {
	for _, call := range slowCalls {
		t.Run(call, func(t *testing.T) {
			simulate(t, 1, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
				cc := c.Node(0)
				m, _ := reachCall(ctx, t, cc, call, func() {
					time.Sleep(time.Second)
					cc.Shutdown()
				})
				began := time.Now()
				cc.Shutdown() // the first call, for which the inner one waits
				rig.Equal(t, m.returned.Load(), true)
				rig.Equal(t, time.Since(began) < 10*time.Second, true)
			})
		})
	}
}

func TestShutdownPassesLocksOnBeforeItGivesUpOnAStateMachine(t *testing.T) {
	long.Medium(t)
	simulate(t, 3, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		cc := c.Node(0)
		rig.Must(rig.Must(lock.Open(ctx, cc, "lock", lock.WithTTL(time.Hour)))(t).Lock(ctx))(t)
		rival := rig.Must(lock.Open(ctx, c.Node(1), "lock"))(t)
		rig.Is(t, cc.WaitHealthy(ctx), nil)
		m, sub := reachCall(ctx, t, cc, "Apply", func() { time.Sleep(time.Minute) })
		began := time.Now()
		passedOn := rig.Go(func() (time.Duration, error) {
			_, err := rival.Lock(ctx)
			return time.Since(began), err
		})
		cc.Shutdown()
		rig.Equal(t, time.Since(began), 25*time.Second)
		rig.Equal(t, rig.Must(passedOn())(t) < 10*time.Second, true)

		rig.Is(t, sub.Unsubscribe(forASecond(t)), context.DeadlineExceeded)
		rig.Is(t, sub.Unsubscribe(ctx), nil)
		rig.Equal(t, m.returned.Load(), true)
	})
}

func TestLeaveWaitsForARunningCall(t *testing.T) {
	long.Medium(t)
	simulate(t, 2, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		m, _ := reachCall(ctx, t, c.Node(1), "Apply", func() { time.Sleep(20 * time.Second) })
		rig.Is(t, c.Node(1).Leave(ctx), nil)
		rig.Equal(t, m.returned.Load(), true)
	})
}
