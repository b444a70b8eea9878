package whole

import (
	"context"
	"fmt"
	"hash/fnv"
	"strings"

	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/kv"
)

type intMap = kv.Map[int64]

func openMap(c *client, name string) func(context.Context) (*intMap, error) {
	return func(ctx context.Context) (*intMap, error) {
		return kv.Open[int64](ctx, c.node(), name, kv.WithPlacement(c.placement()...), kv.WithSessionTTL(c.ttl()))
	}
}

func mapWorkload(w *world) (program, audit func(*client)) {
	if w.on["bursts"] {
		w.reachFastReads()
	}
	var rs registers
	register := func(c *client, m *intMap) {
		rs.step(c, 2, func(ctx context.Context, key string, v int64) error {
			_, err := m.Put(ctx, key, v)
			return err
		}, func(ctx context.Context, key string) (int64, error) {
			e, err := m.Get(ctx, key)
			return e.Value, unlessAbsent(err)
		})
	}
	w.restored["map"] = func() func(*client, string) {
		floor := w.floor("transfers")
		return func(c *client, name string) {
			inspect(c, openMap(c, name), func(m *intMap) {
				if view, ok := must(c, "view", viewOf(m)); ok {
					checkAccounts(c, view, floor)
				}
			})
		}
	}
	program = func(c *client) {
		loops := withCommands(c, mapCommands(&rs), register, putOnce, transfer, viewPast, mirrorMap("map", func(c *client, e kv.Event[int64]) {
			if strings.HasPrefix(e.Key, "own/") {
				c.saw(e.New.Value, fmt.Sprint("map revision ", e.Revision))
			}
		}))
		if c.on["bursts"] {
			loops = append(loops, burstOfPuts, burstOfGets, burstOfGets, burstOfGets)
		}
		use(c, openMap(c, "map"), loops...)
	}
	return program, func(c *client) {
		rs.check(c)
		inspect(c, openMap(c, "map"), func(m *intMap) { viewMap(c, m) })
	}
}

func unlessAbsent(err error) error {
	if is(err, kv.ErrNotFound) {
		return nil
	}
	return err
}

func viewOf(m *intMap) func(context.Context) (*kv.View[int64], error) {
	return func(ctx context.Context) (*kv.View[int64], error) { return m.View(ctx) }
}

// putOnce reads after an unknown outcome. A put that the read has missed must never happen.
func putOnce(c *client, m *intMap) {
	v, key, floor := c.unique(), "own/"+c.name, c.floor("map")
	result, err := call(c, fmt.Sprint("put ", v), func(ctx context.Context) (kv.Result[int64], error) { return m.Put(ctx, key, v) })
	if c.wrote(v, fmt.Sprint("map revision ", result.Revision), err); err == nil {
		reached(c, "map", floor+1, result.Revision)
	} else if unknown(err) {
		e, err := call(c, "get", func(ctx context.Context) (kv.Entry[int64], error) { return m.Get(ctx, key) }, kv.ErrNotFound)
		if unlessAbsent(err) == nil && e.Value != v {
			c.never(v, "a later read has missed it")
		}
	}
	viewMap(c, m)
}

func viewMap(c *client, m *intMap) {
	revision, transfers := c.floor("map"), c.floor("transfers")
	if view, err := call(c, "view", viewOf(m)); err == nil {
		reached(c, "map", revision, view.Revision())
		checkAccounts(c, view, transfers)
		contentOf(view).agree(c, "map", view.Revision())
	}
}

// viewPast reads at or shortly before a revision that some client has reached, which this copy may still lack.
func viewPast(c *client, m *intMap) {
	revision := uint64(max(0, c.floor("map")-c.r.Int64N(5)))
	view, err := call(c, fmt.Sprint("view at ", revision), func(ctx context.Context) (*kv.View[int64], error) { return m.ViewAt(ctx, revision) })
	if err == nil {
		contentOf(view).agree(c, "map", revision)
		c.progress()
	} else if is(err, structures.ErrInvalid) {
		c.violated("missing revision", "%v", err)
	}
}

const accounts = 3

func account(i int) string { return fmt.Sprint("account/", i%accounts) }

// transfer moves money between accounts, and counts that in the same transaction.
func transfer(c *client, m *intMap) {
	from := c.r.IntN(accounts)
	c.increment("transfers", func() (int64, error) {
		return wait(c, "txn", func(ctx context.Context) (count int64, err error) {
			err = m.Txn(ctx, func(tx *kv.Txn[int64]) error {
				for _, change := range []struct {
					key string
					by  int64
				}{{account(from), -7}, {account(from + 1), 7}, {"transfers", 1}} {
					e, err := tx.Get(change.key)
					if unlessAbsent(err) != nil {
						return err
					}
					count = e.Value + change.by
					if err := tx.Put(change.key, count); err != nil {
						return err
					}
				}
				return nil
			})
			return count, err
		})
	})
}

func checkAccounts(c *client, view *kv.View[int64], transfers int64) {
	all, sum := contentOf(view), int64(0)
	for i := range accounts {
		sum += all[account(i)].value
	}
	if sum != 0 {
		c.violated("torn transaction", "the accounts add up to %d", sum)
	}
	c.counted("transfers", transfers, all["transfers"].value)
}

type version struct {
	value    int64
	revision uint64
}

// content is a whole map.
type content map[string]version

func contentOf(view *kv.View[int64]) content {
	all := content{}
	for e := range view.Range(kv.Span{}) {
		all[e.Key] = version{e.Value, e.Revision}
	}
	return all
}

func (all content) agree(c *client, name string, revision uint64) {
	digest := fnv.New64a()
	_, _ = fmt.Fprint(digest, all)
	agree(c, fmt.Sprint(name, " at revision ", revision), digest.Sum64())
}

// mirrorMap returns a loop that rebuilds a map from its events, across handles. It also passes them to observe.
func mirrorMap(name string, observe func(*client, kv.Event[int64])) func(*client, *intMap) {
	var mirror content
	var revision uint64
	return func(c *client, m *intMap) {
		if mirror == nil {
			view, err := call(c, "view", viewOf(m))
			if err != nil {
				return
			}
			mirror, revision = contentOf(view), view.Revision()
		}
		for e, err := range m.Watch(c.ctx, kv.Span{}, revision+1) {
			if err != nil {
				c.ended("watch", err)
				return
			}
			if e.Revision != revision {
				mirror.agree(c, name, revision)
			}
			var old version
			if e.Old != nil {
				old = version{e.Old.Value, e.Old.Revision}
			}
			if old != mirror[e.Key] || e.Revision < revision {
				c.violated("gap in a watch", "%s at %d replaces %v, but the mirror has %v at %d", e.Key, e.Revision, old, mirror[e.Key], revision)
			}
			if revision = e.Revision; e.New == nil {
				delete(mirror, e.Key)
			} else {
				mirror[e.Key] = version{e.New.Value, e.Revision}
			}
			observe(c, e)
			reached(c, name, 0, revision)
			c.progress()
		}
	}
}

// scratchWorkload writes to a map that the operator deletes. Its revisions must never repeat.
func scratchWorkload(*world) (program, audit func(*client)) {
	return func(c *client) {
		use(c, openMap(c, "scratch"), func(c *client, m *intMap) {
			floor := c.floor("scratch")
			if result, err := call(c, "put", func(ctx context.Context) (kv.Result[int64], error) { return m.Put(ctx, "key", 1) }); err == nil {
				reached(c, "scratch", floor+1, result.Revision)
				c.once(fmt.Sprint("scratch revision ", result.Revision))
				c.progress()
			}
		})
	}, nil
}
