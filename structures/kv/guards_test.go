package kv

import (
	"bytes"
	"context"
	"errors"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures"
)

func TestGuards(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	for name, test := range map[string]func(*testing.T, []copycat.CopyCat){
		"fences": testFences, "keep alive": testKeepAlive, "kept TTL": testKeptTTL, "named conflicts": testNamedConflicts,
		"busy writer": testBusyWriter, "roaming reads": testRoamingReads, "opposite orders": testOppositeOrders,
	} {
		t.Run(name, func(t *testing.T) {
			modelrig.Simulate(t, 3, func(_ context.Context, t *testing.T, c *modelrig.Cluster) { test(t, c.Nodes) })
		})
	}
}

func testFences(t *testing.T, nodes []copycat.CopyCat) {
	ctx, a, b := t.Context(), open[int](t, nodes[0]), open[int](t, nodes[1])
	check(t, errorOf(a.Put(ctx, "k", 1, WithFence("f", 5))))
	check(t, errorOf(a.Put(ctx, "k", 2, WithFence("f", 5))))
	check(t, errorOf(b.Batch().Fence("f", 7).Commit(ctx)))
	replaced := func(tx *Txn[int]) error { return errors.Join(tx.Put("k", 3, WithFence("f", 5)), tx.Delete("k")) }
	for _, err := range []error{
		errorOf(a.Put(ctx, "k", 3, WithFence("f", 5))),
		errorOf(a.CompareAndSwap(ctx, "k", 99, 3, WithFence("f", 5))),
		errorOf(a.Batch().Delete("k").Put("other", 1, WithFence("g", 9)).Fence("f", 5).Commit(ctx)),
		errorOf(a.Batch().Fence("f", 5).DeleteFence("f").Commit(ctx)),
		a.Txn(ctx, replaced),
		a.Txn(ctx, func(tx *Txn[int]) error { return tx.Fence("f", 5) }),
	} {
		fenced, _ := errors.AsType[*FencedError](err)
		modelrig.Equal(t, fenced, &FencedError{"f", 7})
		wantError(t, err, ErrFenced)
	}
	equal(t, get(t, b, "k").Value, 2)
	equal(t, modelrig.Must(b.Fence(ctx, "g"))(t), 0)
	wantError(t, errorOf(a.Put(ctx, "k", 3, WithFence("f", 0))), structures.ErrInvalid)
	wantError(t, errorOf(a.Put(ctx, "k", 3, WithFence("", 1))), structures.ErrInvalid)

	check(t, errorOf(a.DeleteRange(ctx, Span{})))
	equal(t, modelrig.Must(a.Fence(ctx, "f"))(t), 7)
	check(t, b.DeleteFence(ctx, "f"))
	check(t, a.Txn(ctx, replaced))
}

func testKeepAlive(t *testing.T, nodes []copycat.CopyCat) {
	ctx, a, b := t.Context(), open[int](t, nodes[0]), open[int](t, nodes[1])
	wantError(t, a.Lease(7).KeepAlive(ctx), ErrLeaseNotFound)
	lease := modelrig.Must(a.Grant(ctx, 3*time.Second))(t)
	check(t, errorOf(a.Put(ctx, "k", 1, WithLease(lease.ID()))))
	check(t, a.Close(ctx))

	expires := func() (at int64) {
		check(t, b.handle.Read(ctx, nil, func() { l, _ := b.state.Leases.Get(uint64(lease.ID())); at = l.Expires }))
		return at
	}
	granted := expires()
	kept := modelrig.Go(func() (bool, error) { return true, b.Lease(lease.ID()).KeepAlive(ctx) })
	modelrig.Eventually(t, func() bool { return expires() > granted+int64(500*time.Millisecond) })
	check(t, b.Lease(lease.ID()).Revoke(ctx))
	wantError(t, errorOf(kept()), ErrLeaseNotFound)
	same(t, describe(take(t, b.Watch(ctx, Span{}, 2), 1)), []string{"2 delete k 1 -"})
	wantError(t, errorOf(b.Put(ctx, "k", 1, WithLease(lease.ID()))), ErrLeaseNotFound)
}

func testKeptTTL(t *testing.T, nodes []copycat.CopyCat) {
	ctx, m := t.Context(), open[int](t, nodes[0])
	wantError(t, m.Renew(ctx, "k", time.Hour), ErrNotFound)
	check(t, errorOf(m.Put(ctx, "k", 1, WithTTL(time.Hour), KeepTTL())))
	first := get(t, m, "k")
	check(t, m.Renew(ctx, "k", 2*time.Hour))
	renewed := get(t, m, "k")
	equal(t, renewed.Revision, first.Revision)
	equal(t, renewed.Expires.Sub(first.Expires).Round(time.Hour), time.Hour)

	revision, err := m.TxnRevision(ctx, func(tx *Txn[int]) error {
		return errors.Join(tx.Put("k", 2, KeepTTL()), tx.Put("k", 3, KeepTTL()), tx.Put("new", 1, WithTTL(time.Hour)), tx.Put("new", 2, KeepTTL()))
	})
	check(t, err)
	equal(t, get(t, m, "k").Revision, revision)
	equal(t, get(t, m, "k").Expires, renewed.Expires)
	equal(t, get(t, m, "new").Expires.IsZero(), false)
	equal(t, modelrig.Must(m.TxnRevision(ctx, func(*Txn[int]) error { return nil }))(t), revision)
	check(t, m.Txn(ctx, func(tx *Txn[int]) error { return errors.Join(tx.Delete("k"), tx.Put("k", 4, KeepTTL())) }))
	equal(t, get(t, m, "k").Expires.IsZero(), true)
}

func testNamedConflicts(t *testing.T, nodes []copycat.CopyCat) {
	ctx, m := t.Context(), open[int](t, nodes[0])
	check(t, errorOf(m.Batch().Put("a", 1).Put("b", 1).Commit(ctx)))
	conflict, _ := errors.AsType[*ConflictError](errorOf(m.Batch().Require("a", 1).Require("b", 0).Commit(ctx)))
	modelrig.Equal(t, conflict, &ConflictError{"b", 1})

	attempts := 0
	interrupted, cancel := context.WithCancel(ctx)
	defer cancel()
	err := m.Txn(interrupted, func(tx *Txn[int]) error {
		take(t, tx.Range(Span{}), all)
		if attempts++; attempts > 1 {
			cancel()
		}
		return errors.Join(errorOf(m.Delete(ctx, "b")), tx.Put("c", 1))
	})
	conflict, _ = errors.AsType[*ConflictError](err)
	modelrig.Equal(t, conflict, &ConflictError{"b", 0})
	wantError(t, err, context.Canceled)
}

// keepWriting repeats a write until the test ends. The function that it returns waits until the next write
// has been applied or refused, so a transaction that calls it always loses without a reservation.
func keepWriting(t *testing.T, m *Map[int], write func(context.Context) error) (awaitWrite func()) {
	ctx, cancel := context.WithCancel(t.Context())
	done := modelrig.Go(func() (bool, error) {
		for {
			if err := write(ctx); err != nil {
				return true, err
			}
		}
	})
	t.Cleanup(func() { cancel(); wantError(t, errorOf(done()), context.Canceled) })
	return func() {
		revision := modelrig.Must(m.View(ctx))(t).Revision()
		blocked, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		defer cancel()
		_ = m.handle.Wait(blocked, func() bool { return m.state.Revision > revision+1 })
	}
}

func testBusyWriter(t *testing.T, nodes []copycat.CopyCat) {
	ctx, a, b := t.Context(), open[int](t, nodes[0]), open[int](t, nodes[1])
	awaitWrite := keepWriting(t, b, func(ctx context.Context) error { return errorOf(b.Put(ctx, "price", 1)) })
	errAbort := errors.New("abort")
	for _, want := range []error{errAbort, nil} {
		wantError(t, a.Txn(ctx, func(tx *Txn[int]) error {
			read, _ := tx.Get("price")
			awaitWrite()
			if now, _ := a.Get(ctx, "price"); now.Revision == read.Revision && want != nil {
				return want
			}
			return errors.Join(errorOf(b.Put(ctx, "unrelated", 1)), tx.Put("total", 1))
		}), want)
		take(t, b.Watch(ctx, Key("price"), 0), 3) // the writer continues
	}
}

// testRoamingReads has a transaction read another key in each attempt, while all keys change.
func testRoamingReads(t *testing.T, nodes []copycat.CopyCat) {
	a, b := open[int](t, nodes[0]), open[int](t, nodes[1])
	attempts, target := 0, make(chan string, 1)
	key := "0"
	awaitWrite := keepWriting(t, b, func(ctx context.Context) error {
		select {
		case key = <-target:
		default:
		}
		return errorOf(b.Put(ctx, key, 1))
	})
	check(t, a.Txn(t.Context(), func(tx *Txn[int]) error {
		attempts++
		_, _ = tx.Get(strconv.Itoa(attempts))
		select {
		case target <- strconv.Itoa(attempts):
		default:
		}
		awaitWrite()
		return tx.Put("total", 1)
	}))
}

// testOppositeOrders runs transactions that each write what the other has read and reserved.
func testOppositeOrders(t *testing.T, nodes []copycat.CopyCat) {
	const rounds = 2
	m := open[int](t, nodes[0])
	awaitWrite := keepWriting(t, m, func(ctx context.Context) error { return errorOf(m.Put(ctx, "busy", 1)) })
	var workers errgroup.Group
	for i, own := range []string{"x", "y"} {
		m := open[int](t, nodes[1+i])
		workers.Go(func() (err error) {
			for range rounds {
				err = errors.Join(err, m.Txn(t.Context(), func(tx *Txn[int]) error {
					x, _ := tx.Get("x")
					y, _ := tx.Get("y")
					_, _ = tx.Get("busy")
					awaitWrite()
					return tx.Put(own, max(x.Value, y.Value)+1)
				}))
			}
			return err
		})
	}
	check(t, workers.Wait())
	equal(t, max(get(t, m, "x").Value, get(t, m, "y").Value), 2*rounds)
}

func TestLeaseOutlivesRestartAndRestore(t *testing.T) {
	ctx, c := modelrig.Start(t, 1)
	m := open[int](t, c.Nodes[0])
	id := modelrig.Must(m.Grant(ctx, time.Hour))(t).ID()
	check(t, errorOf(m.Batch().Put("a", 1, WithLease(id)).Put("b", 2, WithLease(id), WithFence("f", 3)).Put("c", 3).Commit(ctx)))
	c.Nodes[0].Shutdown()
	c.Start(0)
	var backup bytes.Buffer
	check(t, errorOf(copycat.Backup(ctx, c.Nodes[0], &backup, copycat.BackupOptions{})))
	check(t, c.Nodes[0].DeleteDataStructure(ctx, copycat.NamedID(t.Name())))
	check(t, errorOf(copycat.RestoreStructure(ctx, c.Nodes[0], &backup, copycat.NamedID(t.Name()), copycat.RestoreOptions{})))

	m = open[int](t, c.Nodes[0])
	same(t, modelrig.Must(m.Leases(ctx))(t), []LeaseID{id})
	wantError(t, errorOf(m.Put(ctx, "b", 0, WithFence("f", 2))), ErrFenced)
	lease := m.Lease(id)
	c.AdvanceTime(40 * time.Minute)
	status := modelrig.Must(lease.Status(ctx))(t)
	status.Remaining = status.Remaining.Round(10 * time.Minute)
	modelrig.Equal(t, status, LeaseStatus{time.Hour, 20 * time.Minute, []string{"a", "b"}})
	check(t, lease.Renew(ctx))
	c.AdvanceTime(40 * time.Minute)
	same(t, take(t, m.Keys(ctx, Span{}), all), []string{"a", "b", "c"})
	c.AdvanceTime(40 * time.Minute)
	same(t, take(t, m.Keys(ctx, Span{}), all), []string{"c"})
	wantError(t, errorOf(lease.Status(ctx)), ErrLeaseNotFound)
}

func TestKeepAliveWithoutQuorum(t *testing.T) {
	modelrig.Simulate(t, 3, func(ctx context.Context, t *testing.T, c *modelrig.Cluster) {
		lease := modelrig.Must(open[int](t, c.Nodes[0]).Grant(ctx, time.Second))(t)
		c.Nodes[1].Shutdown()
		c.Nodes[2].Shutdown()
		wantError(t, lease.KeepAlive(ctx), ErrLeaseUnconfirmed)
	})
}
