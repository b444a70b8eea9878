package queue

import (
	"context"
	"math"
	"testing"
	"time"

	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/queuepb"
)

// awaitProducers waits until each of the handles knows that so many handles wait for capacity.
func awaitProducers(t *testing.T, count int64, handles ...*Queue[int]) {
	t.Helper()
	for _, q := range handles {
		rig.Is(t, q.handle.Wait(t.Context(), func() bool {
			waiting, _ := q.machine.producers.ahead(0, 1, share{bytes: math.MaxInt64})
			return waiting.items == count
		}), nil)
	}
}

func TestProducersTakeTurns(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		a, b, worker := open[int](ctx, t, c.Nodes[0], WithCapacity(1)), open[int](ctx, t, c.Nodes[0]), open[int](ctx, t, c.Nodes[0])
		first := rig.Must(a.PutOnce(ctx, "0", 0))(t)
		digest := func() (d base.Digest) {
			rig.Is(t, a.handle.View(func() { d = a.machine.Digest() }), nil)
			return d
		}
		before := digest()
		puts := []func() (uint64, error){rig.Go(func() (uint64, error) { return b.PutOnce(ctx, "1", 1) })}
		awaitProducers(t, 1, a, b)
		puts = append(puts, rig.Go(func() (uint64, error) { return a.Put(ctx, 2) }))
		awaitProducers(t, 2, a, b)
		rig.Equal(t, digest(), before)
		rig.Equal(t, rig.Must(a.PutOnce(ctx, "0", 0))(t), first) // a repetition does not wait
		puts = append(puts, rig.Go(func() (uint64, error) { return b.Put(ctx, 3) }))
		for want := range 4 {
			rig.Is(t, take(ctx, t, worker, want, 1).Ack(ctx), nil)
		}
		for _, put := range puts {
			rig.Must(put())(t)
		}
		awaitProducers(t, 0, a, b)
	})
}

func TestProducerThatHasGivenUpDelaysOthersBriefly(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		gone, q := open[int](ctx, t, c.Nodes[0], WithCapacity(1)), open[int](ctx, t, c.Nodes[0])
		replace := func(old int) time.Duration {
			rig.Is(t, take(ctx, t, q, old, 1).Ack(ctx), nil)
			began := time.Now()
			rig.Must(q.Put(ctx, old+1))(t)
			return time.Since(began).Round(turnPatience / 2)
		}
		rig.Must(q.Put(ctx, 0))(t)
		brief, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		rig.Is(t, rig.Err(gone.Put(brief, -1)), context.DeadlineExceeded)
		awaitProducers(t, 1, q)
		rig.Equal(t, replace(0), 0) // the handle gives up its turn

		gone.producers.close()
		rig.Must(gone.propose(ctx, queuepb.Command{Op: queuepb.Command_WAIT_TO_PUT}))(t)
		awaitProducers(t, 1, q)
		rig.Equal(t, replace(1), turnPatience) // the handle is silent
		rig.Equal(t, replace(2), 0)
	})
}

func TestSilentProducersDelayOthersOnceTogether(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		q := open[int](ctx, t, c.Nodes[0], WithCapacity(1))
		for range 3 {
			silent := open[int](ctx, t, c.Nodes[0])
			silent.producers.close()
			rig.Must(silent.propose(ctx, queuepb.Command{Op: queuepb.Command_WAIT_TO_PUT}))(t)
		}
		awaitProducers(t, 3, q)
		began := time.Now()
		for n := range 4 {
			rig.Must(q.Put(ctx, n))(t)
			rig.Is(t, take(ctx, t, q, n, 1).Ack(ctx), nil)
		}
		rig.Equal(t, time.Since(began).Round(turnPatience/2), turnPatience)
	})
}

func TestValueThatCannotFitDelaysSmallerOnesOnce(t *testing.T) {
	const large = 1_000_000 // seven bytes
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		waiting, q := open[int](ctx, t, c.Nodes[0], WithMaxBytes(10)), open[int](ctx, t, c.Nodes[0])
		rig.Must(q.Put(ctx, large))(t)
		slow := take(ctx, t, q, large, 1)
		put := rig.Go(func() (uint64, error) { return waiting.Put(ctx, large) })
		awaitProducers(t, 1, q)
		began := time.Now()
		for n := range 10 {
			rig.Must(q.Put(ctx, n))(t)
			rig.Is(t, take(ctx, t, q, n, 1).Ack(ctx), nil)
		}
		rig.Equal(t, time.Since(began).Round(turnPatience/2), turnPatience)
		rig.Is(t, slow.Ack(ctx), nil)
		rig.Must(put())(t)
	})
}

// Older builds skip an unknown command, but stop at a format version that they lack.
func TestTurnsNeedNoFormatVersion(t *testing.T) {
	for _, op := range []queuepb.Command_Op{queuepb.Command_PUT, queuepb.Command_WAIT_TO_PUT, queuepb.Command_LEAVE_PUT} {
		rig.Equal(t, versionOf(&queuepb.Command{Op: op, Wait: true}), base.V1)
	}
}
