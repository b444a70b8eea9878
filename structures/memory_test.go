package structures_test

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/eventlog"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/queue"
)

const itemKeyBytes = 16

// itemKey returns distinct keys in no order.
func itemKey(i int) string { return fmt.Sprintf("user:%011x", uint64(i)*0x9E3779B97F4A7C15&(1<<44-1)) }

// BenchmarkBytesPerItem reports what an item of 48 bytes adds to a node's live heap, beyond those bytes.
// The node has a real disk, because a simulated one is on the heap.
func BenchmarkBytesPerItem(b *testing.B) {
	const itemBytes = 48
	type adder func(i int) error
	item := make([]byte, itemBytes)
	openMap := func(opts ...kv.PutOption) func(*testing.B, copycat.CopyCat) adder {
		return func(b *testing.B, cc copycat.CopyCat) adder {
			m := rig.Must(kv.Open[[]byte](b.Context(), cc, "map"))(b)
			rig.Is(b, m.SetHistory(b.Context(), 1, 1), nil) // its cost does not follow the number of items
			return func(i int) error { return rig.Err(m.Put(b.Context(), itemKey(i), item[itemKeyBytes:], opts...)) }
		}
	}
	for _, kind := range []struct {
		name string
		open func(*testing.B, copycat.CopyCat) adder
	}{
		{"map", openMap()},
		{"map-ttl", openMap(kv.WithTTL(time.Hour))},
		{"queue", func(b *testing.B, cc copycat.CopyCat) adder {
			q := rig.Must(queue.Open[[]byte](b.Context(), cc, "queue", queue.WithCapacity(1_000_000)))(b)
			return func(int) error { return rig.Err(q.Put(b.Context(), item)) }
		}},
		{"log", func(b *testing.B, cc copycat.CopyCat) adder {
			l := rig.Must(eventlog.Open[[]byte](b.Context(), cc, "log"))(b)
			return func(int) error { return rig.Err(l.Append(b.Context(), item)) }
		}},
	} {
		for _, items := range []int{100_000, 1_000_000} {
			b.Run(fmt.Sprint(kind.name, "/items=", items), func(b *testing.B) {
				for b.Loop() {
					cc := copycattest.StartCluster(b, 1, func(c *copycat.Config) { c.Logger = slog.New(slog.DiscardHandler) }).Nodes[0]
					add := kind.open(b, cc)
					heap := rig.HeapGrowth(func() { rig.Is(b, fromCallers(500, items, add), nil) })
					b.ReportMetric(float64(heap)/float64(items)-itemBytes, "overhead-B/item")
				}
			})
		}
	}
}

// fromCallers divides calls among concurrent callers.
func fromCallers(callers, calls int, call func(i int) error) error {
	var all errgroup.Group
	for first := range callers {
		all.Go(func() (err error) {
			for i := first; i < calls && err == nil; i += callers {
				err = call(i)
			}
			return err
		})
	}
	return all.Wait()
}
