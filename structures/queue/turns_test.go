package queue

import (
	"context"
	"testing"

	"github.com/copycat-replication/copycat"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/internal/queuepb"
)

// awaitLine waits until each of the handles knows that so many handles wait.
func awaitLine(t *testing.T, count int, handles ...*Queue[int]) {
	t.Helper()
	for _, q := range handles {
		rig.Is(t, q.handle.Wait(t.Context(), func() bool {
			waiting, _ := q.machine.consumers.ahead(0, 1, share{})
			return waiting.items == int64(count)
		}), nil)
	}
}

func TestWaitingHandlesTakeTurns(t *testing.T) {
	rig.Simulate(t, 3, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		var handles []*Queue[int]
		for _, node := range c.Nodes {
			handles = append(handles, open[int](ctx, t, node))
		}
		takes := make([]func() (*Delivery[int], error), len(handles))
		wait := func(i int) { takes[i] = rig.Go(func() (*Delivery[int], error) { return handles[i].Take(ctx) }) }
		for i := range handles {
			wait(i)
			awaitLine(t, i+1, handles...)
		}
		for n := range 9 {
			rig.Must(handles[0].Put(ctx, n))(t)
			d := rig.Must(takes[n%3]())(t)
			rig.Equal(t, d.Value, n)
			rig.Is(t, d.Ack(ctx), nil)
			for _, q := range handles {
				rig.Must(q.Status(ctx))(t)
			}
			wait(n % 3)
			awaitLine(t, len(handles), handles...)
		}
	})
}

func TestHandleWithoutCallersGivesUpItsTurn(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		q := open[int](ctx, t, c.Nodes[0])
		brief, cancel := context.WithCancel(ctx)
		cancelled := rig.Go(func() (*Delivery[int], error) { return q.Take(brief) })
		awaitLine(t, 1, q)
		cancel()
		rig.Is(t, rig.Err(cancelled()), context.Canceled)
		rig.Must(q.Put(ctx, 1))(t)
		awaitLine(t, 0, q)
	})
}

func TestSilentWaiterIsPassedOver(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		silent, q := open[int](ctx, t, c.Nodes[0]), open[int](ctx, t, c.Nodes[0])
		silent.consumers.close()
		rig.Must(silent.propose(ctx, queuepb.Command{Op: queuepb.Command_WAIT}))(t)
		rig.Must(q.Put(ctx, 1))(t)
		take(ctx, t, q, 1, 1)
		awaitLine(t, 0, silent)
	})
}

// A handle that has loaded a snapshot does not know the line. Its takes make the others repeat it.
func TestLineRecoversFromATakeOutOfTurn(t *testing.T) {
	far, near := copycat.Commit{Session: 1}, copycat.Commit{Session: 2}
	var old, restored line
	old.join(far, 0)
	old.served(near, share{items: 1}, share{})
	rig.Equal(t, old.waits(far.Session), true) // that take was sent before the ticket could be seen
	near.Time = near.Time.Add(turnPatience)
	for _, l := range []*line{&old, &restored} {
		l.join(near, 0)
		l.served(near, share{items: 1}, share{})
		l.join(near, 0)
	}
	rig.Equal(t, old.waits(far.Session), false)
	far.Time = near.Time
	for _, l := range []*line{&old, &restored} {
		l.join(far, 0)
		l.served(near, share{items: 1}, share{})
		l.join(near, 0)
		l.join(far, 0)
		ahead, first := l.ahead(near.Session, 1, share{})
		rig.Equal(t, ahead.items, 1)
		rig.Equal(t, first.session, far.Session)
	}
}
