package specimen

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/eventlog"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/queue"
)

// This file is compiled against release 81b5c418 too, so it may use only what that has.

// Level3 has one handle on a structure for each feature of level 3.
type Level3 struct {
	once *queue.Queue[Note]
	read *eventlog.Log[Note]
	kept *kv.Map[Note]
}

// OpenLevel3 opens or creates the structures. The handles end with the node.
func OpenLevel3(ctx context.Context, cc copycat.CopyCat) (*Level3, error) {
	var s Level3
	var errs [3]error
	s.once, errs[0] = queue.Open[Note](ctx, cc, "once", queue.WithDeduplicationWindow(never/2))
	s.read, errs[1] = eventlog.Open[Note](ctx, cc, "read")
	s.kept, errs[2] = kv.Open[Note](ctx, cc, "kept")
	return &s, errors.Join(errs[:]...)
}

// Write changes every structure. Each call needs a new label. It puts two items with keys and acknowledges the
// oldest one, commits an offset, and adds a lease that is kept alive until the node ends.
func (s *Level3) Write(ctx context.Context, label string) error {
	note := Note{label, 1}
	offset, logErr := s.read.Append(ctx, note)
	lease, leaseErr := s.kept.Grant(ctx, never)
	if err := errors.Join(logErr, leaseErr); err != nil {
		return err
	}
	if err := errors.Join(
		s.read.CommitOffset(ctx, label, offset+1),
		s.read.CommitOffset(ctx, label, offset), // a late call changes nothing
		errOf(s.once.PutOnce(ctx, label+"/1", note)),
		errOf(s.once.PutOnce(ctx, label+"/2", Note{label, 2})),
		errOf(s.kept.Put(ctx, label, note, kv.WithLease(lease.ID()))),
		keepAlive(ctx, lease),
	); err != nil {
		return err
	}
	job, err := s.once.Take(ctx)
	if err != nil {
		return err
	}
	return job.Ack(ctx)
}

// keepAlive returns once a renewal of level 3 has extended the lease beyond its TTL, which is where Remaining stops.
func keepAlive(ctx context.Context, lease *kv.Lease) error {
	ended := make(chan error, 1)
	go func() { ended <- lease.KeepAlive(context.WithoutCancel(ctx)) }()
	for poll := time.Tick(10 * time.Millisecond); ; {
		status, err := lease.Status(ctx)
		if err != nil || status.Remaining == never {
			return err
		}
		select {
		case err := <-ended:
			return fmt.Errorf("KeepAlive ended early: %w", err)
		case <-poll:
		}
	}
}

// Level3Contents is what the structures of a Level3 hold.
type Level3Contents struct {
	Once    map[string]uint64 // the IDs that PutOnce repeats, by key
	Queued  int
	Offsets map[string]uint64
	Leases  []Lease
}

// Read reads everything linearizably. It repeats each PutOnce of these labels, which must add no item.
func (s *Level3) Read(ctx context.Context, labels []string) (c Level3Contents, _ error) {
	var errs []error
	check := func(err error) { errs = append(errs, err) }
	c.Once = make(map[string]uint64)
	for _, label := range labels {
		for _, key := range []string{label + "/1", label + "/2"} {
			id, err := s.once.PutOnce(ctx, key, Note{})
			c.Once[key] = id
			check(err)
		}
	}
	status, err := s.once.Status(ctx)
	c.Queued = status.Ready
	check(err)
	c.Offsets, err = s.read.Consumers(ctx)
	check(err)
	ids, err := s.kept.Leases(ctx)
	check(err)
	for _, id := range ids {
		status, err := s.kept.Lease(id).Status(ctx)
		c.Leases = append(c.Leases, Lease{id, status.TTL, status.Keys})
		check(err)
	}
	return c, errors.Join(errs...)
}

// Check compares the values with what Write has stored for these labels, which must be in ascending order.
func (c Level3Contents) Check(labels []string) error {
	var leased []string
	for _, l := range c.Leases {
		leased = append(leased, l.Keys...)
	}
	errs := []error{equal("queued items", c.Queued, len(labels)), equal("consumers", len(c.Offsets), len(labels)), equal("leased keys", leased, labels)}
	for i := 1; i < len(labels); i++ {
		errs = append(errs, equal("offset order of "+labels[i], c.Offsets[labels[i]] > c.Offsets[labels[i-1]], true))
	}
	return errors.Join(errs...)
}
