package whole

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/internal/testing/memstore"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/value"
)

// moment is a time to restore, with what checks each structure's copy.
type moment struct {
	at     time.Time
	checks map[string]func(c *client, name string)
}

// archiveWorkload archives the cluster from every process, and counts. The audit restores random moments. Each must
// hold what was confirmed three seconds before it, and no increment that was attempted after it.
func archiveWorkload(w *world) (program, audit func(*client)) {
	store := &memstore.Store{PageSize: 50}
	store.SetHook(w.disturbStore())
	var moments set[*moment]
	note := func(c *client, _ *value.Counter) {
		m, floor := &moment{checks: map[string]func(*client, string){}}, c.floor("archive")
		for name, begin := range w.restored {
			m.checks[name] = begin()
		}
		if floor == 0 || !virtual.Sleep(c.ctx, 3*second+ms) {
			c.pause(500*ms, second)
			return
		}
		m.at = time.Now()
		most := c.floor("attempts archive")
		m.checks["archive"] = func(c *client, name string) {
			inspect(c, openCounter(c, name), func(h *value.Counter) {
				if n, ok := must(c, "get", func(ctx context.Context) (int64, error) { return h.Get(ctx) }); ok && (n < floor || n > most) {
					c.violated("wrong moment", "the count at %v is %d, want %d to %d", m.at.Sub(w.began), n, floor, most)
				}
			})
		}
		moments.add(m)
		c.progress()
	}
	program = func(c *client) {
		var archiver sync.WaitGroup
		defer archiver.Wait()
		archiver.Go(func() {
			if err := archive.Run(c.ctx, c.p.Node, store, archive.Options{}); !is(err, context.Canceled, copycat.ErrClosed) {
				c.violated("archiver stopped", "%v", err)
			}
		})
		use(c, openCounter(c, "archive"), func(c *client, h *value.Counter) { addOne(c, "archive", h) }, note)
	}
	return program, func(c *client) {
		all := moments.all()
		c.r.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		restored := 0
		for _, m := range all[:min(len(all), 12)] {
			if verifyMoment(c, store, m.at) && restored < 4 && !c.on["clock-step"] {
				restored++
				restoreMoment(c, store, m, fmt.Sprint("moment ", restored))
			}
		}
		c.logf("restored %d of %d moments", restored, len(all))
		catchUp(c, store)
	}
}

// disturbStore has a store lose answers and fail for some seconds, until the faults are over.
func (w *world) disturbStore() memstore.Hook {
	var mu sync.Mutex
	var down time.Time // until then
	r := w.rand("archive store")
	return func(ctx context.Context, _ memstore.Op, _ string, do func() error) error {
		mu.Lock()
		faulty := w.mode != maintenance && !w.calm.Load()
		if faulty && r.IntN(100) == 0 {
			down = time.Now().Add(virtual.Between(r, second, 8*second))
		}
		refused, lost, delay := time.Now().Before(down), faulty && r.IntN(20) == 0, virtual.Between(r, ms, 30*ms)
		mu.Unlock()
		if !virtual.Sleep(ctx, delay) || refused {
			return errors.New("the store is down")
		}
		if err := do(); !lost {
			return err
		}
		return errors.New("the answer was lost")
	}
}

// verifyMoment reports whether the archive covers a time. If it claims so, the whole backup must be sound.
func verifyMoment(c *client, store archive.Store, at time.Time) bool {
	in, err := archive.Open(c.ctx, store, archive.Point{Time: at})
	_, uncovered := errors.AsType[*archive.NotCoveredError](err)
	_, ambiguous := errors.AsType[*archive.AmbiguousError](err)
	shownTwice := ambiguous && c.on["clock-step"] && !at.IsZero()
	if uncovered || shownTwice {
		c.logf("%v", err)
		return false
	}
	if err == nil {
		_, err = copycat.VerifyBackup(c.ctx, in, copycat.RestoreOptions{})
		err = errors.Join(err, in.Close())
	}
	if err != nil {
		c.violated("unusable archive", "at %v: %v", at.Sub(c.began), err)
	}
	return err == nil
}

// restoreMoment restores the counter and one other structure.
func restoreMoment(c *client, store archive.Store, m *moment, prefix string) {
	for _, name := range slices.Compact([]string{"archive", virtual.Pick(c.r, slices.Sorted(maps.Keys(m.checks))...)}) {
		as, selected := prefix+" of "+name, []copycat.ID{*copycat.NamedID(name)}
		in, err := archive.Open(c.ctx, store, archive.Point{Time: m.at, Structures: selected})
		if _, uncovered := errors.AsType[*archive.NotCoveredError](err); name != "archive" && (uncovered || is(err, copycat.ErrUnknownStructure)) {
			continue // it was created late
		}
		if err == nil { // through the first node, since this one may not vote
			_, err = copycat.RestoreStructure(c.ctx, c.c.Node(0), in, copycat.NamedID(as), copycat.RestoreOptions{Structures: selected, Names: []string{as}})
			err = errors.Join(err, in.Close())
		}
		if err != nil {
			c.violated("unusable archive", "%s at %v: %v", name, m.at.Sub(c.began), err)
			return
		}
		m.checks[name](c, as)
		c.remove(as)
	}
}

// catchUp expects that one more archiver soon covers the present.
func catchUp(c *client, store archive.Store) {
	ctx, cancel := context.WithTimeout(c.ctx, 20*second)
	defer cancel()
	if err := archive.Run(ctx, c.p.Node, store, archive.Options{}); !is(err, context.DeadlineExceeded) {
		c.violated("archiver stopped", "%v", err)
	}
	at := time.Now()
	if c.on["clock-step"] {
		at = time.Time{}
	}
	if !verifyMoment(c, store, at) {
		c.violated("archive behind", "it does not cover the end of the run")
	}
}
