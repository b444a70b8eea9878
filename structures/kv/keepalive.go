package kv

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/kvstate"
)

// An outage can begin just before a renewal is due. So a kept lease lasts for its TTL plus the renewal interval,
// and for a grace in which the renewal gets through afterwards. The map waits about an eighth longer than the owner,
// whose clock may be slower.
const (
	renewalsPerTTL = 4
	renewalGrace   = 500 * time.Millisecond
	// leasesPerCommand keeps a command under 40 KiB.
	leasesPerCommand = 4096
)

// kept is a lease on which KeepAlive runs. Its variable fields are guarded by renewer.mu.
type kept struct {
	id      uint64
	ttl     time.Duration
	callers int
	due     time.Time     // of the next renewal
	until   time.Time     // the lease lasts at least that long
	err     error         // why it is not renewed any more
	ended   chan struct{} // closed after err is set
}

// renewer renews the leases that one handle keeps alive, in shared commits. It has a goroutine while there are any.
type renewer struct {
	store *store

	mu       sync.Mutex
	leases   map[uint64]*kept
	fresh    map[uint64]*kept    // not renewed yet
	next     time.Time           // no other renewal is due earlier
	returned map[uint64]struct{} // leases that are to be cut back to their TTL
	promise  func()              // ends the promise to do that; nil without one
	wake     base.Wakeup         // nil while there is no goroutine
	closed   bool
}

// keep renews a lease until ctx ends or it has to stop, and returns why.
func (r *renewer) keep(ctx context.Context, lease kvstate.Lease) error {
	k := r.join(lease, time.Now().Add(r.firstWait(ctx, lease)))
	if k == nil {
		return structures.ErrClosed
	}
	running, done := r.store.handle.UntilExit(ctx)
	leave := sync.OnceFunc(func() { r.leave(k); done() })
	defer leave()
	for {
		r.mu.Lock()
		left := time.Until(k.until)
		r.mu.Unlock()
		if left <= 0 {
			return ErrLeaseUnconfirmed
		}
		select {
		case <-time.After(left):
		case <-k.ended:
			return k.err
		case <-running.Done():
			leave()
			return r.awaitExit(ctx, k)
		case <-r.store.handle.Done():
			return r.store.handle.Err()
		}
	}
}

// awaitExit delays the return of keep during Shutdown or Leave, for the reasons of base.Handle.Loop. The lease is
// being cut back to its TTL, so the delay ends before the lease can.
func (r *renewer) awaitExit(ctx context.Context, k *kept) error {
	r.mu.Lock()
	left := min(time.Until(k.until), k.ttl/2)
	r.mu.Unlock()
	select {
	case <-time.After(left):
	case <-ctx.Done():
	case <-r.store.handle.Done():
	}
	return cmp.Or(ctx.Err(), structures.ErrClosed)
}

// grace is the time in which a renewal gets through after an outage. A read delay hides the last renewal and the next one.
func (r *renewer) grace() time.Duration { return renewalGrace + 2*r.store.handle.ReadDelay() }

// firstWait returns how long the first renewal may take. Until then only the local copy tells how much is left, and
// it may not show that the previous keeper has returned its grace. So that grace counts only on a node that knows
// a leader, and only for a tenth of the TTL: enough to take over from a keeper that has died.
func (r *renewer) firstWait(ctx context.Context, lease kvstate.Lease) time.Duration {
	now, hasLeader := r.store.handle.LogTime(ctx)
	ttl, grace := time.Duration(lease.TTL), r.grace()
	assured := time.Unix(0, lease.Assured(grace+grace/8)).Sub(now)
	likely := assured
	if hasLeader {
		likely = time.Unix(0, lease.Expires).Sub(now)
	}
	return max(min(assured, ttl)-ttl/10, min(likely/2, likely, ttl/10)) + r.store.handle.ReadDelay()
}

// join returns nil after close. A lease that is not kept yet is trusted until a time.
func (r *renewer) join(lease kvstate.Lease, until time.Time) *kept {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return nil
	}
	k := r.leases[lease.ID]
	if k == nil {
		if r.leases == nil {
			r.leases, r.fresh, r.returned = map[uint64]*kept{}, map[uint64]*kept{}, map[uint64]struct{}{}
		}
		k = &kept{id: lease.ID, ttl: time.Duration(lease.TTL), until: until, ended: make(chan struct{})}
		r.leases[k.id], r.fresh[k.id] = k, k
		delete(r.returned, k.id)
		r.wakeLocked()
	}
	k.callers++
	return k
}

func (r *renewer) leave(k *kept) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if k.callers--; k.callers == 0 && k.err == nil {
		r.returnLocked(k)
	}
}

// close ends all calls of keep.
func (r *renewer) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
	for _, k := range r.leases {
		r.returnLocked(k)
	}
}

func (r *renewer) endLocked(k *kept, cause error) {
	k.err = cause
	close(k.ended)
	delete(r.leases, k.id)
	delete(r.fresh, k.id)
}

// returnLocked stops renewing a lease that may still exist.
func (r *renewer) returnLocked(k *kept) {
	r.endLocked(k, structures.ErrClosed)
	if r.returned[k.id] = struct{}{}; r.promise == nil {
		r.promise = r.store.handle.Promise()
	}
	r.wakeLocked()
}

func (r *renewer) wakeLocked() {
	if r.wake == nil {
		r.wake = base.NewWakeup()
		go r.run(r.wake)
	}
	r.wake.Notify()
}

func (r *renewer) run(wake <-chan struct{}) {
	for {
		next, ok := r.round()
		if !ok {
			return
		}
		select {
		case <-wake:
		case <-time.After(time.Until(next)):
		}
	}
}

// round proposes what is due and waits for it. It returns when to look again, or false if nothing is left.
func (r *renewer) round() (next time.Time, ok bool) {
	r.mu.Lock()
	due, returned, promise := r.takeDueLocked(), slices.Sorted(maps.Keys(r.returned)), r.promise
	clear(r.returned)
	r.promise = nil
	r.mu.Unlock()

	var commands sync.WaitGroup
	for leases := range slices.Chunk(due, leasesPerCommand) {
		commands.Go(func() { r.renew(leases) })
	}
	for ids := range slices.Chunk(returned, leasesPerCommand) {
		commands.Go(func() { // a lease that is not cut back ends a little later
			_, _ = r.store.handle.ProposeAs(context.Background(), base.V3, kvpb.Renewal(kvpb.LeaseChange_RETURN, ids, 0))
		})
	}
	if commands.Wait(); promise != nil {
		promise()
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.leases) == 0 && r.promise == nil {
		r.wake, r.leases, r.fresh, r.returned, r.next = nil, nil, nil, nil, time.Time{}
	}
	return r.next, r.wake != nil
}

// takeDueLocked returns the leases to renew, by ID. When one is due, all that are halfway there go with it,
// so leases that began at different times soon share their commits.
func (r *renewer) takeDueLocked() (due []*kept) {
	due = slices.Collect(maps.Values(r.fresh))
	clear(r.fresh)
	if now := time.Now(); !now.Before(r.next) {
		due, r.next = due[:0], now.Add(kvstate.MaxTTL)
		for _, k := range r.leases {
			if k.due.Sub(now) <= k.ttl/renewalsPerTTL/2 {
				due = append(due, k)
			} else {
				r.scheduleLocked(k, k.due)
			}
		}
	}
	slices.SortFunc(due, func(a, b *kept) int { return cmp.Compare(a.id, b.id) })
	return due
}

func (r *renewer) scheduleLocked(k *kept, due time.Time) {
	if k.due = due; due.Before(r.next) {
		r.next = due
	}
}

// renew commits one renewal of several leases.
func (r *renewer) renew(leases []*kept) {
	h, sent, grace := r.store.handle, time.Now(), r.grace()
	ids := make([]uint64, len(leases))
	for i, k := range leases {
		ids[i] = k.id
	}
	_, err := h.ProposeAs(context.Background(), base.V3, kvpb.Renewal(kvpb.LeaseChange_KEEP, ids, grace+grace/8))
	exists := make([]bool, len(leases)) // a lease that exists after the command was renewed by it
	stopped := h.View(func() {
		for i, id := range ids {
			_, exists[i] = r.store.state.Leases.Get(id)
		}
	})

	r.mu.Lock()
	defer r.mu.Unlock()
	for i, k := range leases {
		switch interval := k.ttl / renewalsPerTTL; {
		case k.err != nil:
		case stopped != nil:
			r.endLocked(k, stopped)
		case !exists[i]:
			r.endLocked(k, leaseNotFound(k.id))
		case err != nil: // such as a full disk
			r.scheduleLocked(k, time.Now().Add(interval/8))
		default:
			k.until = sent.Add(k.ttl + interval + grace)
			r.scheduleLocked(k, sent.Add(interval))
		}
	}
}
