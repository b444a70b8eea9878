package whole

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/sharded"
)

type intStore = sharded.Store[int64]

// server is an open handle on the sharded store, for the operator.
type server struct {
	p     *virtual.Process
	store *intStore
}

func openStore(c *client, name string) func(context.Context) (*intStore, error) {
	window := virtual.Pick(c.r, -1, 0, second, time.Hour) // negative: the default
	return func(ctx context.Context) (*intStore, error) {
		options := []sharded.Option{sharded.WithShards(2), sharded.WithHistory(20_000, 8<<20), sharded.WithPlacement(c.placement()...)}
		if window >= 0 {
			options = append(options, sharded.WithDeduplicationWindow(window))
		}
		if c.ring != nil {
			options = append(options, sharded.WithKeyring(c.ring))
		}
		return sharded.Open[int64](ctx, c.unkeyedNode(), name, options...)
	}
}

func getFromStore(s *intStore, key string) func(context.Context) (sharded.Entry[int64], error) {
	return func(ctx context.Context) (sharded.Entry[int64], error) {
		e, _, err := s.Get(ctx, key, copycat.Linearizable)
		return e, unlessAbsent(err)
	}
}

// shards checks the sharded store.
type shards struct {
	registers
	confirmed table[string, bool] // the keys of putFresh; guarded by the ledger
	keyed     []int64             // the values of those that have an idempotency key; likewise
}

func storeWorkload(w *world) (program, audit func(*client)) {
	st := new(shards)
	register := func(c *client, s *intStore) {
		st.step(c, 4, func(ctx context.Context, key string, v int64) error {
			_, err := s.Put(ctx, key, v)
			return err
		}, func(ctx context.Context, key string) (int64, error) {
			e, err := getFromStore(s, key)(ctx)
			return e.Value, err
		})
	}
	list := func(c *client, s *intStore) {
		st.list(c, s, st.confirmedKeys(w))
		c.pause(3*second, 6*second)
	}
	w.restored["store"] = func() func(*client, string) {
		want := st.confirmedKeys(w)
		return func(c *client, name string) {
			inspect(c, openStore(c, name), func(s *intStore) { st.list(c, s, want) })
		}
	}
	program = func(c *client) {
		use(c, openStore(c, "store"), register, st.putFresh, st.repeatEarlierPut, swapInStore, list, watchStore())
	}
	return program, func(c *client) {
		st.check(c)
		inspect(c, openStore(c, "store"), func(s *intStore) { st.list(c, s, st.confirmedKeys(w)) })
	}
}

func (st *shards) confirmedKeys(w *world) map[string]bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(st.confirmed)
}

// putFresh writes a key once. After an unknown outcome it repeats the write under its idempotency key, or else
// reads the key: a write that the read has missed must never happen.
func (st *shards) putFresh(c *client, s *intStore) {
	v := c.unique()
	key, token := fmt.Sprint("fresh/", v), virtual.Pick(c.r, "", "", "token")
	put := func(ctx context.Context) (sharded.Result, error) {
		return s.Put(ctx, key, v, sharded.WithIdempotencyKey(token))
	}
	result, err := call(c, "put "+key, func(ctx context.Context) (sharded.Result, error) {
		if c.on["hasty"] && !c.calm.Load() && c.r.IntN(2) == 0 { // gives up while the request is in flight
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, virtual.Between(c.r, 0, 30*ms))
			defer cancel()
		}
		return put(ctx)
	})
	if token != "" && (err == nil || unknown(err)) {
		if err == nil {
			c.saw(v, fmt.Sprint("store revision ", result.Revision))
		}
		if result, err = call(c, "repeat "+key, put); err != nil {
			return
		}
	}
	if c.wrote(v, fmt.Sprint("store revision ", result.Revision), err); err == nil {
		c.record(func() {
			if st.confirmed.set(key, true); token != "" {
				st.keyed = append(st.keyed, v)
			}
		})
	} else if unknown(err) {
		if e, err := call(c, "get "+key, getFromStore(s, key)); err == nil && e.Value == 0 {
			c.never(v, "a later read has missed it")
		}
	}
}

// repeatEarlierPut repeats a put of any client, whose shard may since have moved, restarted or reached a new feature
// level. Whatever its window, the put is still among its shard's latest.
func (st *shards) repeatEarlierPut(c *client, s *intStore) {
	defer c.pause(second, 2*second)
	var keyed []int64
	if c.record(func() { keyed = st.keyed }); len(keyed) == 0 {
		return
	}
	v := virtual.Pick(c.r, keyed...)
	key := fmt.Sprint("fresh/", v)
	result, err := call(c, "repeat "+key, func(ctx context.Context) (sharded.Result, error) {
		return s.Put(ctx, key, v, sharded.WithIdempotencyKey("token"))
	})
	if err != nil {
		return
	}
	if !result.Replayed {
		c.violated("forgotten idempotency key", "%s was put again at revision %d", key, result.Revision)
	}
	c.progress()
}

// swapInStore increments a key by compare-and-swap.
func swapInStore(c *client, s *intStore) {
	key := fmt.Sprint("count ", c.r.IntN(12))
	floor := c.floor(key)
	e, err := call(c, "get "+key, getFromStore(s, key))
	if err != nil {
		return
	}
	c.counted(key, floor, e.Value)
	c.increment(key, func() (int64, error) {
		_, err := call(c, "swap "+key, func(ctx context.Context) (sharded.Result, error) {
			return s.Put(ctx, key, e.Value+1, sharded.IfRevision(e.Revision))
		}, kv.ErrConflict)
		return e.Value + 1, err
	})
}

// list expects each of the wanted keys once.
func (st *shards) list(c *client, s *intStore, want map[string]bool) {
	got := map[string]bool{}
	for query := (sharded.Query{Prefix: "fresh/", Limit: virtual.Pick(c.r, 50, 1000)}); ; {
		page, ok := must(c, "list", func(ctx context.Context) (sharded.Page[int64], error) { return s.List(ctx, query) })
		if !ok {
			return
		}
		for _, e := range page.Entries {
			if got[e.Key] {
				c.violated("listed twice", "%s", e.Key)
			}
			got[e.Key] = true
			c.saw(e.Value, fmt.Sprint("store revision ", e.Revision))
		}
		if query.After = page.Next; query.After == "" {
			break
		}
	}
	for key := range want {
		if !got[key] {
			c.violated("missing from a listing", "%s", key)
		}
	}
	c.progress()
}

// watchStore returns a loop that expects every version of every key, across handles. It also offers the handle
// to the operator.
func watchStore() func(*client, *intStore) {
	var cursor sharded.Cursor
	versions := map[string]uint64{}
	return func(c *client, s *intStore) {
		defer c.stores.add(server{c.p, s})()
		watcher, err := call(c, "watch", func(ctx context.Context) (*sharded.Watcher[int64], error) { return s.Watch(ctx, "", cursor) })
		if watcher != nil {
			defer watcher.Close()
		}
		for err == nil {
			var e sharded.Event[int64]
			e, err = watcher.Next(c.ctx)
			if cursor = watcher.Cursor(); err != nil {
				c.ended("watch", err)
				return
			}
			if old, seen := versions[e.Key]; seen && e.Version != old+1 {
				c.violated("gap in a watch", "%s has version %d after %d", e.Key, e.Version, old)
			}
			if versions[e.Key] = e.Version; strings.HasPrefix(e.Key, "fresh/") {
				c.saw(e.Value, fmt.Sprint("store revision ", e.Revision))
			}
			c.progress()
		}
	}
}
