package whole

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// The newer version of the program has added a field to the change, and a map to the state. The default digest compares them.
type (
	oldOrder struct{ ID int64 }
	oldBook  struct{ IDs []int64 }
	newOrder struct{ ID, Note int64 }
	newBook  struct {
		IDs   []int64
		Notes map[int64]int64
	}
)

var (
	oldVersion = copycat.TypedMachine[oldBook, oldOrder, int]{
		Apply: func(b *oldBook, o oldOrder, _ copycat.Commit) int {
			b.IDs = append(b.IDs, o.ID)
			return len(b.IDs)
		},
	}
	newVersion = copycat.TypedMachine[newBook, newOrder, int]{
		Initial: func() newBook { return newBook{Notes: map[int64]int64{}} },
		Apply: func(b *newBook, o newOrder, _ copycat.Commit) int {
			if b.IDs = append(b.IDs, o.ID); o.Note != 0 {
				b.Notes[o.ID] = o.Note
			}
			return len(b.IDs)
		},
	}
)

// deployStage is how long one set of machines runs the newer version.
const deployStage = 8 * second

// runsNewVersion follows a series of canaries, partial and full rollouts, and rollbacks.
func (c *client) runsNewVersion() bool {
	r := c.rand(fmt.Sprint("deploy ", int(time.Since(c.began)/deployStage)))
	upgraded := virtual.Pick(r, 0, 0, 1, 1, 2, c.nodes())
	return c.calm.Load() || (c.p.Index+r.IntN(c.nodes()))%c.nodes() < upgraded
}

// deployed is the subscription of one of the versions.
type deployed struct {
	*copycat.Subscription
	older *copycat.Typed[oldBook, oldOrder, int]
	newer *copycat.Typed[newBook, newOrder, int]
}

func (d deployed) Close(ctx context.Context) error { return d.Unsubscribe(ctx) }

// openDeployed uses no keyring, because a key rotation cannot finish while all copies are incomplete.
func openDeployed(c *client) func(context.Context) (deployed, error) {
	return func(ctx context.Context) (d deployed, err error) {
		id, placement := copycat.NamedID("deploys"), copycat.WithAllocation(c.placement()...)
		if c.runsNewVersion() {
			if d.newer, err = newVersion.Subscribe(ctx, c.unkeyedNode(), id, placement); err == nil {
				d.Subscription = d.newer.Subscription
			}
		} else if d.older, err = oldVersion.Subscribe(ctx, c.unkeyedNode(), id, placement); err == nil {
			d.Subscription = d.older.Subscription
		}
		return d, err
	}
}

// deploysWorkload moves between two versions of a TypedMachine. The newer one must find all that was acknowledged.
func deploysWorkload(*world) (program, audit func(*client)) {
	var acknowledged set[newOrder]
	write := func(c *client, d deployed) {
		order := newOrder{ID: c.unique()}
		place, err := call(c, fmt.Sprint("order ", order.ID), func(ctx context.Context) (int, error) {
			if d.newer == nil {
				return d.older.Propose(ctx, oldOrder{order.ID})
			}
			order.Note = virtual.Pick(c.r, 0, -order.ID)
			return d.newer.Propose(ctx, order)
		}, copycat.ErrCopyIncomplete)
		switch {
		case err == nil:
			acknowledged.add(order)
			c.wrote(order.ID, fmt.Sprint("deploys ", place), nil)
		case !is(err, copycat.ErrCopyIncomplete):
		case d.newer != nil:
			c.violated("the newer version is incomplete", "%v", err)
		case is(err, copycat.ErrNoResult):
			acknowledged.add(order)
		default: // snapshots must still fall due while only the older version runs
			_ = c.do(fmt.Sprint("send ", order.ID), func(ctx context.Context) error { return d.older.Send(ctx, oldOrder{order.ID}) })
		}
		if c.runsNewVersion() != (d.newer != nil) {
			c.handle.stopped.Store(true)
		}
	}
	check := func(c *client, d deployed) {
		orders := acknowledged.all()
		must(c, "view", func(ctx context.Context) (struct{}, error) {
			return struct{}{}, d.newer.View(ctx, copycat.Linearizable, func(b newBook) {
				for _, order := range orders {
					if !slices.Contains(b.IDs, order.ID) || b.Notes[order.ID] != order.Note {
						c.violated("lost in a deploy", "%+v has the note %d", order, b.Notes[order.ID])
					}
				}
			})
		})
	}
	return func(c *client) { use(c, openDeployed(c), write, write) },
		func(c *client) { inspect(c, openDeployed(c), func(d deployed) { check(c, d) }) }
}
