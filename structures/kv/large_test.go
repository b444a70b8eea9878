package kv

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/kvstate"
)

// Older builds refuse a large value in the versions that they read, so every build must.
func TestLargeValueAppliesOnlyInVersion4(t *testing.T) {
	t.Parallel()
	cmd := &kvpb.Command{Writes: []*kvpb.Write{{Key: []byte("key"), Value: make([]byte, structures.MaxValueBytes+1)}}}
	equal(t, versionOf(cmd), base.V4)
	for _, version := range []byte{base.V1, base.V3, base.V4} {
		data, err := format.In(version).Command(cmd)
		check(t, err)
		m := offline(t)
		equal(t, m.handle.ApplyCommit(copycat.Commit{}, [][]byte{data})[0].(*kvstate.Outcome).Applied, version == base.V4)
		equal(t, snapshotOf(t, m).Bytes()[3], version)
	}
	cmd.Writes[0].Value = cmd.Writes[0].Value[1:]
	equal(t, versionOf(cmd), base.V1)
}

// BenchmarkPutBesideALargeValue measures how much one value delays the map's other writes, on three local nodes.
// Each iteration puts that value once, while another caller makes small puts in a row. The metrics are the medians
// of the large put's latency, and of the slowest small put that overlaps it.
func BenchmarkPutBesideALargeValue(b *testing.B) {
	for _, size := range []int{valueBytes, 1 << 20, 6 << 20} {
		b.Run(fmt.Sprint("bytes=", size), func(b *testing.B) {
			c := copycattest.StartCluster(b, 3, func(c *copycat.Config) { c.Logger = slog.New(slog.DiscardHandler) })
			m, value := open[string](b, c.Nodes[0], WithMaxValueBytes(6<<20)), strings.Repeat("v", size)
			for _, cc := range c.Nodes[1:] {
				open[string](b, cc)
			}
			check(b, c.Nodes[0].WaitHealthy(b.Context()))
			check(b, errorOf(m.Put(b.Context(), "large", value))) // raises the feature level
			var large, small []time.Duration
			for b.Loop() {
				took, slowest := putBesideSmallOnes(b, m, value)
				large, small = append(large, took), append(small, slowest)
			}
			for unit, all := range map[string][]time.Duration{"large-put-ms": large, "slowest-small-put-ms": small} {
				slices.Sort(all)
				b.ReportMetric(all[len(all)/2].Seconds()*1000, unit)
			}
		})
	}
}

func putBesideSmallOnes(b *testing.B, m *Map[string], value string) (took, slowest time.Duration) {
	timedPut := func(key, value string) time.Duration {
		began := time.Now()
		if _, err := m.Put(b.Context(), key, value); err != nil {
			b.Error(err)
		}
		return time.Since(began)
	}
	pending, finish := context.WithCancel(b.Context())
	var writer sync.WaitGroup
	writer.Go(func() {
		defer finish()
		took = timedPut("large", value)
	})
	for pending.Err() == nil {
		slowest = max(slowest, timedPut("small", benchValue))
	}
	writer.Wait()
	return took, slowest
}

type document struct{ Text string }

// bytesPerEvent returns the bytes that a watcher allocates for an overwrite of a value.
func bytesPerEvent[T any](t *testing.T, stored string) uint64 {
	values, err := base.NewValues[T](nil)
	check(t, err)
	m, record := &Map[T]{values: values}, kvstate.NewRecord(kvstate.Meta{}, []byte(stored))
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	check(t, errorOf(m.event(kvstate.Event{Before: record, After: record}).decode()))
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestWatcherCopiesOnlyWhatItCanChange(t *testing.T) {
	const size = 4 << 20
	text := strings.Repeat("v", size)
	equal(t, bytesPerEvent[string](t, text)/size, 0)
	equal(t, bytesPerEvent[[]byte](t, text)/size, 2)
	equal(t, bytesPerEvent[document](t, `{"Text":"`+text+`"}`)/size, 2)
}

func TestLazyEventsCopyOnlyTheValuesThatTheLoopTakes(t *testing.T) {
	const size, watchers = 1 << 20, 50
	c := copycattest.StartCluster(t, 1, func(c *copycat.Config) { c.Logger = slog.New(slog.DiscardHandler) })
	m := open[[]byte](t, c.Nodes[0])
	first, second := bytes.Repeat([]byte("1"), size), bytes.Repeat([]byte("2"), size)
	from := m.Watcher(Key("large"), 0).Revision() + 1
	check(t, errorOf(m.Put(t.Context(), "large", first)))
	check(t, errorOf(m.Put(t.Context(), "large", second)))

	var before, after runtime.MemStats
	var events []LazyEvent[[]byte]
	runtime.ReadMemStats(&before)
	for range watchers {
		events = take(t, m.Watcher(Key("large"), from).LazyEvents(t.Context()), 2)
	}
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > watchers*size/4 {
		t.Errorf("%d watchers that took no value allocated %d bytes", watchers, allocated)
	}

	created, err := events[0].Old()
	check(t, err)
	equal(t, created == nil, true)
	for range 2 { // the caller owns each result
		old, err := events[1].Old()
		check(t, err)
		latest, err := events[1].New()
		check(t, err)
		equal(t, bytes.Equal(old.Value, first) && bytes.Equal(latest.Value, second), true)
		clear(old.Value)
		clear(latest.Value)
	}
}

// scribbler decodes itself, and overwrites its input.
type scribbler struct{}

func (*scribbler) UnmarshalJSON(data []byte) error {
	clear(data)
	return nil
}

func TestDecodingMethodCannotAlterARecord(t *testing.T) {
	values, err := base.NewValues[[]scribbler](nil)
	check(t, err)
	record := kvstate.NewRecord(kvstate.Meta{}, []byte("[1]"))
	check(t, errorOf((&Map[[]scribbler]{values: values}).entry("key", record)))
	equal(t, record.Value(), "[1]")
}

// BenchmarkPutBesideWatchers overwrites a value of 4 MiB that 50 watchers receive, on one node.
func BenchmarkPutBesideWatchers(b *testing.B) {
	text := strings.Repeat("v", 4<<20)
	b.Run("string", func(b *testing.B) { putBesideWatchers(b, text, (*Watcher[string]).Events) })
	b.Run("bytes", func(b *testing.B) { putBesideWatchers(b, []byte(text), (*Watcher[[]byte]).Events) })
	b.Run("struct", func(b *testing.B) { putBesideWatchers(b, document{text}, (*Watcher[document]).Events) })
	b.Run("lazy", func(b *testing.B) { putBesideWatchers(b, []byte(text), (*Watcher[[]byte]).LazyEvents) })
}

func putBesideWatchers[T, E any](b *testing.B, value T, watch func(*Watcher[T], context.Context) iter.Seq2[E, error]) {
	c := copycattest.StartCluster(b, 1, func(c *copycat.Config) { c.Logger = slog.New(slog.DiscardHandler) })
	m := open[T](b, c.Nodes[0], WithMaxValueBytes(6<<20))
	check(b, errorOf(m.Put(b.Context(), "large", value)))
	b.ReportAllocs()
	for b.Loop() {
		var watchers sync.WaitGroup
		for range 50 {
			events := watch(m.Watcher(Key("large"), 0), b.Context())
			watchers.Go(func() { take(b, events, 1) })
		}
		check(b, errorOf(m.Put(b.Context(), "large", value)))
		watchers.Wait()
	}
}
