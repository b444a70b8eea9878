package specimen

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/election"
	"github.com/copycat-replication/copycat/structures/eventlog"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/sharded"
)

// Entry is a value with the numbers that its structure gave it.
type Entry struct {
	Note    Note
	Numbers []uint64
}

// Contents is what the structures hold, apart from leases.
type Contents struct {
	KV, Store, Log []Entry
	Shards         int
	Consumers      map[string]uint64
	MaxAge         time.Duration
	MaxBytes       int64
	Value          Note
	Count          int64
	Typed          []string

	QueueItems, QueueCapacity int
	QueueBytes                int64
}

func nanos(t time.Time) uint64 { return uint64(t.UnixNano()) }

// Read reads everything linearizably.
func (s *Set) Read(ctx context.Context) (c Contents, err error) {
	var errs []error
	check := func(err error) { errs = append(errs, err) }
	for e, err := range s.kv.Range(ctx, kv.Span{}) {
		c.KV = append(c.KV, Entry{e.Value, []uint64{e.Revision, e.CreateRevision, e.Version, nanos(e.Expires)}})
		check(err)
	}
	for q := (sharded.Query{Level: copycat.Linearizable}); ; {
		page, err := s.store.List(ctx, q)
		check(err)
		for _, e := range page.Entries {
			c.Store = append(c.Store, Entry{e.Value, []uint64{e.Revision, e.CreateRevision, e.Version, nanos(e.Expires)}})
		}
		if q.After = page.Next; q.After == "" {
			break
		}
	}
	for e, err := range s.log.Read(ctx, eventlog.Oldest) {
		c.Log = append(c.Log, Entry{e.Value, []uint64{e.Offset, nanos(e.Time)}})
		check(err)
	}
	store, err := s.store.Status(ctx)
	check(err)
	log, err := s.log.Status(ctx)
	check(err)
	queue, err := s.queue.Status(ctx)
	check(err)
	value, err := s.value.Get(ctx)
	check(err)
	c.Shards, c.MaxAge, c.MaxBytes, c.Value = store.Settled, log.Retention.MaxAge, log.Retention.MaxBytes, value.Value
	c.QueueItems, c.QueueCapacity, c.QueueBytes = queue.Ready+queue.InFlight, queue.Capacity, queue.Bytes
	c.Consumers, err = s.log.Consumers(ctx)
	check(err)
	c.Count, err = s.counter.Get(ctx)
	check(err)
	check(s.typed.View(ctx, copycat.Linearizable, func(labels []string) { c.Typed = slices.Clone(labels) }))
	return c, errors.Join(errs...)
}

// Check compares the values with what Write has stored for these labels, which must be in ascending order.
func (c Contents) Check(labels []string) error {
	var firsts, both []Note
	for _, label := range labels {
		firsts, both = append(firsts, Note{label, 1}), append(both, Note{label, 1}, Note{label, 2})
	}
	return errors.Join(
		equal("kv", notes(c.KV), firsts), equal("sharded store", notes(c.Store), firsts), equal("event log", notes(c.Log), both),
		equal("consumers", slices.Sorted(maps.Keys(c.Consumers)), labels), equal("typed machine", c.Typed, labels),
		equal("value", c.Value, firsts[len(firsts)-1]), equal("counter", int(c.Count), len(labels)), equal("queue", c.QueueItems, len(labels)),
	)
}

func notes(entries []Entry) (all []Note) {
	for _, e := range entries {
		all = append(all, e.Note)
	}
	return all
}

func equal[T any](what string, got, want T) error {
	if !reflect.DeepEqual(got, want) {
		return fmt.Errorf("%s has %v, want %v", what, got, want)
	}
	return nil
}

// Leases says who holds what.
type Leases struct {
	Locked   bool
	Leader   string
	Members  []string
	InFlight int
}

// Leases reads the leases linearizably.
func (s *Set) Leases(ctx context.Context) (Leases, error) {
	lock, lockErr := s.lock.Status(ctx)
	leader, electionErr := s.election.Leader(ctx)
	if errors.Is(electionErr, election.ErrNoLeader) {
		electionErr = nil
	}
	members, groupErr := s.group.List(ctx)
	queue, queueErr := s.queue.Status(ctx)
	l := Leases{Locked: lock.Token != 0, Leader: leader.Value.Label, InFlight: queue.InFlight}
	for _, m := range members {
		l.Members = append(l.Members, m.Metadata.Label)
	}
	return l, errors.Join(lockErr, electionErr, groupErr, queueErr)
}

// Drain takes and acknowledges as many queue items as there are labels, and checks that they are the newer
// half of what Write has put.
func (s *Set) Drain(ctx context.Context, labels []string) error {
	var got []Entry
	var want []Note
	for _, label := range labels {
		job, err := s.queue.Take(ctx)
		if err != nil {
			return err
		}
		if err := job.Ack(ctx); err != nil {
			return err
		}
		got, want = append(got, Entry{job.Value, []uint64{job.ID}}), append(want, Note{label, 1}, Note{label, 2})
	}
	slices.SortFunc(got, func(a, b Entry) int { return cmp.Compare(a.Numbers[0], b.Numbers[0]) })
	return equal("queue", notes(got), want[len(labels):])
}
