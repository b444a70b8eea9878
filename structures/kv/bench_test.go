package kv

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
)

const keyBytes, valueBytes = 16, 128

// keyspace holds keys without pointers, so that it adds no work for the garbage collector.
type keyspace string

func newKeyspace(n int) keyspace {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, "key/%012d", i)
	}
	return keyspace(b.String())
}

func (k keyspace) len() int        { return len(k) / keyBytes }
func (k keyspace) at(i int) string { return string(k[i*keyBytes:][:keyBytes]) }
func (k keyspace) random() string  { return k.at(rand.IntN(k.len())) }

var benchValue = strings.Repeat("v", valueBytes)

// fill inserts in key order, which leaves the B-tree's nodes half empty: the worst case for memory.
func fill(m *Map[string], keys keyspace, commit func(*Batch[string])) {
	for i := 0; i < keys.len(); i += 1000 {
		batch := m.Batch()
		for j := range 1000 {
			batch.Put(keys.at(i+j), benchValue)
		}
		commit(batch)
	}
}

func filledNode(b *testing.B, keys keyspace) *Map[string] {
	c := copycattest.StartCluster(b, 1, func(c *copycat.Config) { c.Logger = slog.New(slog.DiscardHandler) })
	m := open[string](b, c.Nodes[0])
	fill(m, keys, func(batch *Batch[string]) { check(b, errorOf(batch.Commit(b.Context()))) })
	return m
}

func eachSize(b *testing.B, run func(*testing.B, keyspace)) {
	for _, n := range []int{100_000, 1_000_000} {
		b.Run(fmt.Sprint("keys=", n), func(b *testing.B) { run(b, newKeyspace(n)) })
	}
}

// BenchmarkCompact erases one deleted value, which costs a snapshot of the whole map.
func BenchmarkCompact(b *testing.B) {
	eachSize(b, func(b *testing.B, keys keyspace) {
		m := filledNode(b, keys)
		for i := 0; b.Loop(); i++ {
			deleted, err := m.Delete(b.Context(), keys.at(i))
			check(b, err)
			check(b, m.Compact(b.Context(), deleted.Revision))
		}
	})
}

// BenchmarkLocalGet reads uniformly random keys.
func BenchmarkLocalGet(b *testing.B) {
	keys := newKeyspace(100_000)
	m, ctx := filledNode(b, keys), b.Context()
	b.ReportAllocs()
	for b.Loop() {
		check(b, errorOf(m.Get(ctx, keys.random(), copycat.LocalRead)))
	}
}

// BenchmarkPut overwrites random keys from 256 callers on one node, with its disk syncs and snapshots.
func BenchmarkPut(b *testing.B) {
	eachSize(b, func(b *testing.B, keys keyspace) {
		m := filledNode(b, keys)
		b.Run("callers=256", func(b *testing.B) {
			ctx := b.Context()
			b.SetParallelism(max(1, 256/runtime.GOMAXPROCS(0)))
			b.RunParallel(func(pb *testing.PB) {
				for pb.Next() {
					if _, err := m.Put(ctx, keys.random(), benchValue); err != nil {
						b.Error(err)
						return
					}
				}
			})
		})
	})
}

// BenchmarkApply is the state machine's share of a put. It also reports the live heap per key after filling,
// history included, less the bytes of keys and values.
func BenchmarkApply(b *testing.B) {
	heap := func() float64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC() // empties sync.Pools
		runtime.ReadMemStats(&stats)
		return float64(stats.HeapAlloc)
	}
	eachSize(b, func(b *testing.B, keys keyspace) {
		m, before := offline(b), heap()
		fill(m, keys, func(batch *Batch[string]) { apply(b, batch) })
		overhead := (heap()-before)/float64(keys.len()) - keyBytes - valueBytes
		for b.Loop() {
			apply(b, m.Batch().Put(keys.random(), benchValue))
		}
		b.ReportMetric(overhead, "overhead-B/key")
	})
}
