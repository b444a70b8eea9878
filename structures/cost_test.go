package structures_test

import (
	"context"
	"fmt"
	"iter"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/election"
	"github.com/copycat-replication/copycat/structures/eventlog"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/lock"
	"github.com/copycat-replication/copycat/structures/queue"
	"github.com/copycat-replication/copycat/structures/sharded"
)

// The tests in this file measure the whole process, so none is parallel.

// allocated returns the bytes that the process allocates during work.
func allocated(work func()) int64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	work()
	runtime.ReadMemStats(&after)
	return int64(after.TotalAlloc - before.TotalAlloc)
}

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // empties sync.Pools
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// countingContext counts how often waiters block, since each select asks for Done.
type countingContext struct {
	context.Context
	selects *atomic.Int64
}

func (c countingContext) Done() <-chan struct{} {
	c.selects.Add(1)
	return c.Context.Done()
}

func consume[T any](seq iter.Seq2[T, error]) { _ = drain(seq) }

// waiting is a kind of waiter, and a change that does not concern it.
type waiting struct {
	wait   func(ctx context.Context, i int)
	change func(i int) error
	heap   int64 // the most bytes for one waiter; 0: not promised
}

var waitings = map[string]func(*testing.T, copycat.CopyCat) waiting{
	"map watchers": func(t *testing.T, cc copycat.CopyCat) waiting {
		m := modelrig.Must(kv.Open[int](t.Context(), cc, t.Name()))(t)
		return waiting{heap: 2000, wait: func(ctx context.Context, i int) {
			key := fmt.Sprintf("%04d/a", i)
			consume(m.Watch(ctx, []kv.Span{kv.Key(key), kv.Prefix(key), {Start: key, End: key + "z"}}[i%3], 0))
		}, change: func(i int) error { return modelrig.Err(m.Put(t.Context(), fmt.Sprintf("%04d/b", i), i)) }}
	},
	"sharded watchers": func(t *testing.T, cc copycat.CopyCat) waiting {
		s := openStore(t, cc, 4)
		starting := make(chan struct{}, 1) // the runtime would keep the records of all concurrent requests' goroutines
		return waiting{heap: 2000, wait: func(ctx context.Context, i int) {
			starting <- struct{}{}
			w, err := s.Watch(t.Context(), fmt.Sprintf("%04d/a", i), "")
			if <-starting; err == nil {
				defer w.Close()
				_, _ = w.Next(ctx)
			}
		}, change: func(i int) error { return modelrig.Err(s.Put(t.Context(), fmt.Sprintf("%04d/b", i), "v")) }}
	},
	"log followers": func(t *testing.T, cc copycat.CopyCat) waiting {
		l := modelrig.Must(eventlog.Open[int](t.Context(), cc, t.Name()))(t)
		return waiting{
			wait:   func(ctx context.Context, _ int) { consume(l.Follow(ctx, eventlog.Oldest, copycat.LocalRead)) },
			change: func(i int) error { return l.SetOffset(t.Context(), fmt.Sprint(i), 1) },
		}
	},
	"election observers": func(t *testing.T, cc copycat.CopyCat) waiting {
		e := modelrig.Must(election.Open[int](t.Context(), cc, t.Name()))(t)
		modelrig.Must(e.Campaign(t.Context(), 0))(t)
		return waiting{wait: func(ctx context.Context, _ int) { consume(e.Observe(ctx)) }, change: func(i int) error {
			go func() { _, _ = e.Campaign(t.Context(), i) }() // queues behind the leader
			return modelrig.Err(e.Leader(t.Context()))
		}}
	},
	"lock set waiters": func(t *testing.T, cc copycat.CopyCat) waiting {
		s := modelrig.Must(lock.OpenSet(t.Context(), cc, t.Name()))(t)
		modelrig.Must(s.Lock(t.Context(), "held"))(t)
		return waiting{
			wait:   func(ctx context.Context, _ int) { _, _ = s.Lock(ctx, "held") },
			change: func(i int) error { return modelrig.Err(s.Lock(t.Context(), fmt.Sprint(i))) },
		}
	},
	"queue takers": func(t *testing.T, cc copycat.CopyCat) waiting {
		q := modelrig.Must(queue.Open[int](t.Context(), cc, t.Name()))(t)
		return waiting{
			wait:   func(ctx context.Context, _ int) { _, _ = q.Take(ctx) },
			change: func(i int) error { return modelrig.Err(q.PutAfter(t.Context(), i, 1<<50)) },
		}
	},
}

func openStore(t *testing.T, cc copycat.CopyCat, shards int) *sharded.Store[string] {
	s := modelrig.Must(sharded.Open[string](t.Context(), cc, t.Name(), sharded.WithShards(shards)))(t)
	t.Cleanup(func() { modelrig.Is(t, s.Close(context.Background()), nil) })
	modelrig.Must(s.List(t.Context(), sharded.Query{}))(t) // waits for all shards
	return s
}

func TestChangeWakesNoOtherWaiter(t *testing.T) {
	long.Medium(t)
	cc := copycattest.StartCluster(t, 1).Nodes[0]
	for name, open := range waitings {
		t.Run(name, func(t *testing.T) {
			const waiters, changes = 1000, 50
			w, changed := open(t, cc), 0
			change := func() {
				for range changes {
					changed++
					modelrig.Is(t, w.change(changed), nil)
				}
			}
			change()
			alone, heap, goroutines := allocated(change), liveHeap(), runtime.NumGoroutine()

			ctx, cancel := context.WithCancel(t.Context())
			var waiting sync.WaitGroup
			defer waiting.Wait()
			defer cancel()
			selects := make([]atomic.Int64, waiters)
			for i := range waiters {
				waiting.Go(func() { w.wait(countingContext{ctx, &selects[i]}, i) })
			}
			total := func() (sum int64) {
				for i := range selects {
					modelrig.Eventually(t, func() bool { return selects[i].Load() > 0 })
					sum += selects[i].Load()
				}
				return sum
			}
			total()
			change() // follows what the waiters have proposed or read
			before := total()
			heap, goroutines = (liveHeap()-heap)/waiters, runtime.NumGoroutine()-goroutines
			// The count includes the node's background work, and the first round refills the pools that liveHeap has emptied.
			beside := min(allocated(change), allocated(change), allocated(change))
			woken := total() - before
			t.Logf("a change allocates %d bytes alone and %d beside the waiters, which take %d bytes each", alone/changes, beside/changes, heap)
			if woken > 2*waiters || beside > 2*alone+waiters*changes {
				t.Errorf("%d changes woke the waiters %d times", changes, woken)
			}
			if w.heap > 0 && (heap > w.heap || goroutines > waiters+waiters/10) {
				t.Errorf("%d waiters take %d goroutines", waiters, goroutines)
			}
		})
	}
}

func TestOversizedInputIsNotCopied(t *testing.T) {
	long.Medium(t)
	ctx, cc := t.Context(), copycattest.StartCluster(t, 1).Nodes[0]
	m := modelrig.Must(kv.Open[string](ctx, cc, "map"))(t)
	texts := modelrig.Must(eventlog.Open[string](ctx, cc, "texts"))(t)
	records := modelrig.Must(eventlog.Open[[1]string](ctx, cc, "records"))(t)
	q := modelrig.Must(queue.Open[string](ctx, cc, "queue"))(t)
	s := openStore(t, cc, 1)
	const count = 2000
	huge := strings.Repeat("x", 64<<20)
	piece, keys := huge[:64<<10], make([]string, count)
	pieces, wrapped := make([]string, count), make([][1]string, count)
	for i := range count {
		keys[i], pieces[i], wrapped[i] = fmt.Sprint("{t}", i), piece, [1]string{piece}
	}
	for name, call := range map[string]func() error{
		"value":        func() error { return modelrig.Err(m.Put(ctx, "k", huge)) },
		"key":          func() error { return modelrig.Err(m.Delete(ctx, huge)) },
		"span":         func() error { return modelrig.Err(m.DeleteRange(ctx, kv.Span{Start: huge})) },
		"condition":    func() error { return modelrig.Err(m.Batch().Require(huge, 1).Commit(ctx)) },
		"fence":        func() error { return modelrig.Err(m.Batch().Fence(huge, 1).DeleteFence(huge).Commit(ctx)) },
		"item":         func() error { return modelrig.Err(q.Put(ctx, huge)) },
		"sharded key":  func() error { return modelrig.Err(s.Put(ctx, huge, "v")) },
		"append":       func() error { return modelrig.Err(texts.Append(ctx, pieces...)) },
		"append, JSON": func() error { return modelrig.Err(records.Append(ctx, wrapped...)) },
		"batch": func() error {
			b := m.Batch()
			for _, key := range keys {
				b.Put(key, piece)
			}
			return modelrig.Err(b.Commit(ctx))
		},
		"sharded batch": func() error {
			b := s.Batch()
			for _, key := range keys {
				b.Put(key, piece)
			}
			return modelrig.Err(b.Commit(ctx))
		},
		"transaction": func() error {
			return m.Txn(ctx, func(tx *kv.Txn[string]) error {
				for _, key := range keys {
					_ = tx.Put(key, piece) // the first failure aborts it
				}
				return nil
			})
		},
	} {
		if bytes := allocated(func() { modelrig.Is(t, call(), structures.ErrTooLarge) }); bytes > 6*structures.MaxCommandBytes {
			t.Errorf("%s: %d bytes were allocated", name, bytes)
		}
	}
	// Only the last write of a key counts, and what fits is accepted.
	modelrig.Is(t, m.Txn(ctx, func(tx *kv.Txn[string]) error {
		for i := range count {
			_ = tx.Put(keys[i%63], piece)
		}
		return nil
	}), nil)
	modelrig.Must(texts.Append(ctx, pieces[:63]...))(t)
	modelrig.Equal(t, modelrig.Must(m.View(ctx))(t).Len(), 63)
}

func TestPageCostsAPage(t *testing.T) {
	long.Medium(t)
	ctx, cc := t.Context(), copycattest.StartCluster(t, 1).Nodes[0]
	const tags, keysPerTag, limit = 8, 1200, 1000
	// Keys with the same tag are on one shard. The first listing alternates between tags, and the second does not.
	layouts := map[string]func(tag, i int) string{
		"mixed/":  func(tag, i int) string { return fmt.Sprintf("mixed/%04d{%d}", i, tag) },
		"skewed/": func(tag, i int) string { return fmt.Sprintf("skewed/{%d}%04d", tag, i) },
	}
	costs := map[string]int64{}
	for _, shards := range []int{1, 8} {
		t.Run(fmt.Sprint(shards), func(t *testing.T) {
			s := openStore(t, cc, shards)
			for prefix, key := range layouts {
				for tag := range tags {
					b := s.Batch()
					for i := range keysPerTag {
						b.Put(key(tag, i), "v")
					}
					modelrig.Must(b.Commit(ctx))(t)
				}
				var listed int
				var last string
				cost := allocated(func() {
					for q, more := (sharded.Query{Prefix: prefix, Limit: limit}), true; more; more = q.After != "" {
						page := modelrig.Must(s.List(ctx, q))(t)
						modelrig.Equal(t, len(page.Entries), min(limit, tags*keysPerTag-listed))
						for _, e := range page.Entries {
							if e.Key <= last {
								t.Fatalf("%q follows %q", e.Key, last)
							}
							last = e.Key
						}
						listed, q.After = listed+len(page.Entries), page.Next
					}
				})
				modelrig.Equal(t, listed, tags*keysPerTag)
				t.Logf("%s %d bytes", prefix, cost)
				if shards == 1 {
					costs[prefix] = cost
				} else if cost > 5*costs[prefix]/2 {
					t.Errorf("%s: with one shard, it took %d bytes", prefix, costs[prefix])
				}
			}
		})
	}
}
