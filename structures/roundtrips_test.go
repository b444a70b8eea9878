package structures_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/election"
	"github.com/copycat-replication/copycat/structures/eventlog"
	"github.com/copycat-replication/copycat/structures/group"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/lock"
	"github.com/copycat-replication/copycat/structures/queue"
	"github.com/copycat-replication/copycat/structures/sharded"
	"github.com/copycat-replication/copycat/structures/value"
)

// The numbers of items: few where each costs round trips, and many where none does.
const few, many = 32, 1000

// farSite runs loops on the node that is farthest from the leaders, and compares them with the manual's table.
type farSite struct {
	*testing.T
	ctx        context.Context
	near, far  copycat.CopyCat
	documented map[string]float64 // by the table's first column
	covered    map[string]bool
}

// readRoundTrips returns the figure of each row of the manual's table.
func readRoundTrips(t *testing.T) map[string]float64 {
	page := rig.Must(os.ReadFile("../docs/guide/round-trips.md"))(t)
	figures := map[string]float64{}
	for _, row := range regexp.MustCompile(`(?m)^\| (.*?) \| ([0-9.]+) \|`).FindAllStringSubmatch(string(page), -1) {
		figures[strings.ReplaceAll(row[1], "`", "")] = rig.Must(strconv.ParseFloat(row[2], 64))(t)
	}
	return figures
}

// measure runs a loop over so many items. Its start and its end may cost three round trips more than the table says.
func (s farSite) measure(row string, items int, loop func() error) {
	s.Helper()
	want, listed := s.documented[row]
	s.covered[row] = true
	began := time.Now()
	rig.Is(s, loop(), nil)
	got := float64(time.Since(began)) / float64(farRoundTrip) / float64(items)
	s.Logf("%.4f %s", got, row)
	if !listed || got > 1.15*want+3/float64(items) || got < want/2 {
		s.Errorf("%s: %.4f round trips per item, but the manual says %v (listed: %t)", row, got, want, listed)
	}
}

// each measures a few calls in a row.
func (s farSite) each(row string, call func(i int) error) {
	s.Helper()
	s.measure(row, few, func() error { return inARow(few, call) })
}

// together measures 16 goroutines that each make so many calls.
func (s farSite) together(row string, calls int, call func(i int) error) {
	s.Helper()
	errs := make([]error, 16)
	s.measure(row, len(errs)*calls, func() error {
		var callers sync.WaitGroup
		for i := range errs {
			callers.Go(func() { errs[i] = inARow(calls, call) })
		}
		callers.Wait()
		return errors.Join(errs...)
	})
}

func inARow(times int, call func(i int) error) error {
	for i := range times {
		if err := call(i); err != nil {
			return err
		}
	}
	return nil
}

// settled waits until a structure that has just been opened has its voters and its leader.
func settled[H any](handle H, err error) func(farSite) H {
	return func(s farSite) H {
		rig.Is(s, err, nil)
		time.Sleep(5 * time.Second)
		return handle
	}
}

// Rows that several structures share.
const (
	rowWrite    = "Put, Append, Add or Propose, one at a time"
	rowTogether = "The same from 16 goroutines"
	rowRead     = "Linearizable Get or View"
	rowUpdate   = "Txn, or Get and CompareAndSwap"
	rowAcquire  = "Lock, Campaign, Join or Grant, and its release"
	rowWatch    = "Watch, Follow or Range"
	rowSend     = "Send, or the propose channel"
)

func TestRoundTripsPerItem(t *testing.T) {
	long.Only(t)
	documented := readRoundTrips(t)
	threeSites(t, func(t *testing.T, c *virtual.Cluster) {
		s := farSite{t, t.Context(), c.Node(0), c.Node(2), documented, map[string]bool{}}
		for _, loops := range []func(farSite){mapLoops, valueLoops, leaseLoops, queueLoops, logLoops, storeLoops, machineLoops, channelLoops} {
			loops(s)
		}
		for row := range documented {
			if !s.covered[row] {
				t.Errorf("no loop checks the row %q", row)
			}
		}
	})
}

func mapLoops(s farSite) {
	ctx, m := s.ctx, settled(kv.Open[int](s.ctx, s.far, "map", kv.WithPlacement(ledByNode0)))(s)
	s.each(rowWrite, func(i int) error { return rig.Err(m.Put(ctx, "k", i)) })
	s.each(rowRead, func(int) error { return rig.Err(m.Get(ctx, "k")) })
	s.measure(rowWatch, few, func() error {
		next := rig.Pull(s, m.Watch(ctx, kv.Key("k"), 1))
		return inARow(few, func(int) error { return rig.Err(next()) })
	})
	increment := func(int) error {
		return m.Txn(ctx, func(tx *kv.Txn[int]) error {
			e, err := tx.Get("k")
			return errors.Join(err, tx.Put("k", e.Value+1))
		})
	}
	s.each(rowUpdate, increment)
	s.together("Txn on one key from 16 goroutines", 4, increment)
	s.each(rowAcquire, func(int) error { return rig.Must(m.Grant(ctx, time.Minute))(s).Revoke(ctx) })
	batch := m.Batch()
	for i := range many {
		batch.Put(fmt.Sprint(i), i)
	}
	rig.Must(batch.Commit(ctx))(s)
	s.measure(rowWatch, many, func() error { return drain(m.Range(ctx, kv.Span{})) })
}

func valueLoops(s farSite) {
	ctx, counter := s.ctx, settled(value.OpenCounter(s.ctx, s.far, "counter", value.WithPlacement(ledByNode0)))(s)
	add := func(int) error { return rig.Err(counter.Add(ctx, 1)) }
	s.each(rowWrite, add)
	s.together(rowTogether, few, add)
	s.each(rowUpdate, func(int) error {
		old := rig.Must(counter.Get(ctx))(s)
		return counter.CompareAndSwap(ctx, old, old+1)
	})
}

func leaseLoops(s farSite) {
	ctx, l := s.ctx, settled(lock.Open(s.ctx, s.far, "lock", lock.WithPlacement(ledByNode0)))(s)
	s.each(rowAcquire, func(int) error { return rig.Must(l.Lock(ctx))(s).Unlock(ctx) })
	set := settled(lock.OpenSet(ctx, s.far, "locks", lock.WithPlacement(ledByNode0)))(s)
	s.each(rowAcquire, func(i int) error { return rig.Must(set.Lock(ctx, fmt.Sprint(i)))(s).Unlock(ctx) })
	e := settled(election.Open[int](ctx, s.far, "election", election.WithPlacement(ledByNode0)))(s)
	s.each(rowAcquire, func(i int) error { return e.Run(ctx, i, func(context.Context, term) error { return nil }) })
	g := settled(group.Open[int](ctx, s.far, "group", group.WithPlacement(ledByNode0)))(s)
	s.each(rowAcquire, func(i int) error { return rig.Must(g.Join(ctx, "member", i))(s).Leave(ctx) })
}

// countdown returns a context that ends when done has been called so many times.
func countdown(ctx context.Context, times int) (_ context.Context, done func()) {
	ctx, cancel := context.WithCancel(ctx)
	var left sync.WaitGroup
	left.Add(times)
	go func() { left.Wait(); cancel() }()
	return ctx, left.Done
}

func unlessCanceled(err error) error {
	if errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

func queueLoops(s farSite) {
	ctx, q := s.ctx, settled(queue.Open[string](s.ctx, s.far, "queue", queue.WithPlacement(ledByNode0)))(s)
	consume := func(workers, items int) error {
		ctx, done := countdown(ctx, items)
		return unlessCanceled(q.Consume(ctx, workers, func(context.Context, job) error { done(); return nil }))
	}
	put := func(int) error { return rig.Err(q.Put(ctx, "job")) }
	s.each(rowWrite, put)
	s.each("Queue: Take and Ack", func(int) error { return rig.Must(q.Take(ctx))(s).Ack(ctx) })
	s.each(rowWrite, func(i int) error { return rig.Err(q.PutOnce(ctx, fmt.Sprint(i), "job")) })
	s.measure("Queue: Consume with one worker", few, func() error { return consume(1, few) })
	s.together(rowTogether, few, put)
	s.measure("Queue: Consume with 16 workers", 16*few, func() error { return consume(16, 16*few) })
}

func logLoops(s farSite) {
	ctx, l := s.ctx, settled(eventlog.Open[int](s.ctx, s.far, "log", eventlog.WithPlacement(ledByNode0)))(s)
	s.each(rowWrite, func(i int) error { return rig.Err(l.Append(ctx, i)) })
	rig.Must(l.Append(ctx, make([]int, many-few)...))(s)
	next := rig.Pull(s, l.Follow(ctx, eventlog.Oldest))
	s.each("Event log: CommitOffset after each event", func(int) error { return l.CommitOffset(ctx, "own", rig.Must(next())(s).Offset+1) })
	s.measure(rowWatch, many-few, func() error { return inARow(many-few, func(int) error { return rig.Err(next()) }) })

	const work = 10 * time.Millisecond
	began := time.Now()
	working, done := countdown(ctx, many)
	rig.Is(s, l.Consume(working, "busy", func(context.Context, eventlog.Event[int]) error { time.Sleep(work); done(); return nil }), context.Canceled)
	rig.Equal(s, time.Since(began) < many*work+4*farRoundTrip, true)
	s.measure("Event log: Consume", many, func() error {
		ctx, done := countdown(ctx, many)
		return unlessCanceled(l.Consume(ctx, "quick", func(context.Context, eventlog.Event[int]) error { done(); return nil }))
	})
}

func storeLoops(s farSite) {
	const keys = 30_000
	ctx := s.ctx
	near := rig.Must(sharded.Open[int](ctx, s.near, "store", sharded.WithShards(4), sharded.WithPlacement(ledByNode0)))(s)
	store := settled(sharded.Open[int](ctx, s.far, "store"))(s)
	for tag := range 100 {
		batch := near.Batch()
		for i := range keys / 100 {
			batch.Put(fmt.Sprintf("%03d{%d}", i, tag), i)
		}
		rig.Must(batch.Commit(ctx))(s)
	}
	list := func(limit int) error {
		for q, more := (sharded.Query{Limit: limit}), true; more; more = q.After != "" {
			q.After = rig.Must(store.List(ctx, q))(s).Next
		}
		return nil
	}
	s.measure("Sharded store: List with the default page", keys, func() error { return list(0) })
	s.measure("Sharded store: List with Limit: sharded.MaxPage", keys, func() error { return list(sharded.MaxPage) })
	w := rig.Must(store.Watch(ctx, "", ""))(s)
	defer w.Close()
	s.each(rowWrite, func(i int) error { return rig.Err(store.Put(ctx, fmt.Sprint(i), i)) })
	s.measure(rowWatch, few, func() error { return inARow(few, func(int) error { return rig.Err(w.Next(ctx)) }) })
	s.each(rowRead, func(i int) error {
		_, _, err := store.Get(ctx, fmt.Sprint(i), copycat.Linearizable)
		return err
	})
}

func machineLoops(s farSite) {
	ctx, sum := s.ctx, copycat.TypedMachine[int, int, int]{Apply: func(sum *int, n int, _ copycat.Commit) int { *sum += n; return *sum }}
	m := settled(sum.Subscribe(ctx, s.far, copycat.NamedID("machine"), copycat.WithAllocation(ledByNode0)))(s)
	propose := func(i int) error { return rig.Err(m.Propose(ctx, i)) }
	s.each(rowWrite, propose)
	s.together(rowTogether, few, propose)
	s.each(rowRead, func(int) error { return m.View(ctx, copycat.Linearizable, func(int) {}) })
	s.measure(rowSend, many, func() error {
		return errors.Join(inARow(many, func(i int) error { return m.Send(ctx, i) }), propose(0))
	})
}

func channelLoops(s farSite) {
	ctx, id := s.ctx, copycat.NamedID("channels")
	// Only node 0 has a voter, so node 2 needs no replica for its own sake.
	reader := rig.Must(copycat.SubscribeToDataStructureWith(ctx, s.near, id, func() ([]byte, error) { return []byte("state"), nil },
		copycat.WithAllocation(copycat.WithVoters(1), copycat.WithPinnedDataCenters("dc1"))))(s)
	go func() {
		for change := range reader.Commits() {
			if change == nil {
				_, _ = reader.Snapshot() // the state is constant
			}
			reader.Applied()
		}
	}()
	writer := settled(copycat.SubscribeToDataStructureWith(ctx, s.far, id, nil))(s)
	s.each("Propose with a nil provider", func(int) error { return writer.Propose(ctx, []byte("change")) })
	_, hasReplica := s.far.DataStructureStatus(id)
	rig.Equal(s, hasReplica, true)
	s.measure(rowSend, many, func() error {
		for range many {
			writer.Proposals() <- []byte("change")
		}
		return writer.Propose(ctx, []byte("last"))
	})
}
