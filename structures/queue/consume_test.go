package queue

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/internal/lease"
)

// The take of the next item overlaps the acknowledgement, but must follow it in the log.
func TestOneWorkerHoldsOneItemAndKeepsTheOrder(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		const items = 100
		q := open[int](ctx, t, c.Nodes[0])
		for i := range items {
			rig.Must(q.Put(ctx, i))(t)
		}
		q.leases = lease.NewKeeper(q.handle, func(ctx context.Context, id lease.ID, reason lease.Reason) error {
			time.Sleep(time.Millisecond) // the release's goroutine is scheduled late
			if status, _ := q.Status(t.Context(), copycat.LocalRead); status.InFlight != 1 {
				t.Errorf("the worker holds %d items", status.InFlight)
			}
			return q.release(ctx, id, reason)
		})
		running, stop := context.WithCancel(ctx)
		next := 0
		rig.Is(t, q.Consume(running, 1, func(_ context.Context, d *Delivery[int]) error {
			if d.Value != next {
				t.Errorf("got item %d, want %d", d.Value, next)
			}
			if d.Value%10 == 0 && d.Attempt == 1 {
				return errors.New("the first attempt fails")
			}
			if next++; next == items {
				stop()
			}
			return nil
		}), context.Canceled)
		status := rig.Must(q.Status(ctx, copycat.LocalRead))(t)
		rig.Equal(t, status.Ready+status.InFlight, 0)
	})
}
