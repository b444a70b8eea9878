package kv

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/kvstate"
)

// LeaseID identifies a lease in one map. IDs are not reused, and 0 is none.
type LeaseID uint64

// Lease is a deadline that many keys can share. See [WithLease]. It belongs to the map and not to a handle
// or process: it lasts until its TTL has passed without a renewal, or until it is revoked. All its keys
// then disappear in one revision. A Lease is safe for concurrent use.
type Lease struct {
	store *store
	id    LeaseID
}

// LeaseStatus describes a lease.
type LeaseStatus struct {
	TTL       time.Duration // as granted
	Remaining time.Duration // in log time
	Keys      []string      // in order
}

// Grant creates a lease that expires ttl after this call or its last renewal.
func (m *Map[T]) Grant(ctx context.Context, ttl time.Duration) (*Lease, error) {
	if err := checkTTL(ttl); err != nil {
		return nil, m.handle.Wrap("grant", err)
	}
	out, err := m.commit(ctx, "grant", &kvpb.Command{Lease: &kvpb.LeaseChange{Type: kvpb.LeaseChange_GRANT, Ttl: int64(ttl)}})
	if err != nil {
		return nil, err
	}
	return m.Lease(LeaseID(out.LeaseID)), nil
}

// Lease resumes a lease by its ID, for example after a restart or on another node. If the lease has
// ended, its methods return [ErrLeaseNotFound].
func (m *Map[T]) Lease(id LeaseID) *Lease { return &Lease{&m.store, id} }

// Leases lists the map's leases, oldest first. Levels are as for [Map.Get].
func (m *Map[T]) Leases(ctx context.Context, level ...copycat.ReadLevel) ([]LeaseID, error) {
	var ids []LeaseID
	err := m.handle.Read(ctx, level, func() {
		for l := range m.state.Leases.All() {
			ids = append(ids, LeaseID(l.ID))
		}
	})
	return ids, m.handle.Wrap("list leases", err)
}

// ID returns the ID to pass to [WithLease], or to store for [Map.Lease].
func (l *Lease) ID() LeaseID { return l.id }

// Renew restarts the lease's TTL. It costs one commit, and is safe to repeat.
func (l *Lease) Renew(ctx context.Context) error {
	return l.change(ctx, "renew lease", kvpb.LeaseChange_RENEW)
}

// Revoke ends the lease and deletes its keys.
func (l *Lease) Revoke(ctx context.Context) error {
	return l.change(ctx, "revoke lease", kvpb.LeaseChange_REVOKE)
}

func (l *Lease) change(ctx context.Context, op string, how kvpb.LeaseChange_Type) error {
	if _, err := l.lookUp(ctx); err != nil {
		return l.store.handle.Wrap(op, err)
	}
	_, err := l.store.commit(ctx, op, &kvpb.Command{Lease: &kvpb.LeaseChange{Type: how, Id: uint64(l.id)}})
	return err
}

// lookUp finds the lease in the local copy, or else by a linearizable read. So a stale ID writes nothing,
// and does not raise the feature level of a map that has never had a lease.
func (l *Lease) lookUp(ctx context.Context) (lease kvstate.Lease, err error) {
	var found bool
	for _, level := range []copycat.ReadLevel{copycat.LocalRead, copycat.Linearizable} {
		err = l.store.handle.Read(ctx, []copycat.ReadLevel{level}, func() { lease, found = l.store.state.Leases.Get(uint64(l.id)) })
		if found || err != nil {
			return lease, err
		}
	}
	return lease, leaseNotFound(uint64(l.id))
}

// KeepAlive renews the lease at once and then four times per TTL, in commits that all leases of the handle share.
// An outage shorter than the TTL does not end the lease. If the process dies, the lease
// ends within 1.4 times its TTL plus a second. KeepAlive returns when it has to stop:
//
//   - with ctx's error when ctx ends, or copycat.ErrNoQuorum under copycat.RequireQuorum. The lease then
//     runs out its TTL, unless you revoke or resume it.
//   - with [ErrLeaseNotFound] if a renewal finds that the lease has ended.
//   - with [ErrLeaseUnconfirmed] if no renewal has committed in time. That is before the lease expires.
//   - with the reason why the handle has stopped. After Close, Shutdown or Leave, the lease also runs out its TTL.
func (l *Lease) KeepAlive(ctx context.Context) error {
	ctx, stop := l.store.handle.Guard(ctx)
	defer stop()
	lease, err := l.lookUp(ctx)
	if err = cmp.Or(err, ctx.Err()); err == nil {
		err = l.store.renewer.keep(ctx, lease)
	}
	return l.store.handle.Wrap("keep lease alive", err)
}

// Status returns the lease's time left and its keys. The read is linearizable.
func (l *Lease) Status(ctx context.Context) (LeaseStatus, error) {
	var st LeaseStatus
	var lease kvstate.Lease
	var found bool
	now, err := l.store.handle.Subscription().ReadTime(ctx)
	if err = cmp.Or(l.store.handle.Err(), err); err == nil {
		err = l.store.handle.View(func() {
			lease, found = l.store.state.Leases.Get(uint64(l.id))
			st.Keys = l.store.state.Leases.Keys(uint64(l.id))
		})
	}
	if err == nil && !found {
		err = leaseNotFound(uint64(l.id))
	}
	if err != nil {
		return LeaseStatus{}, l.store.handle.Wrap("lease status", err)
	}
	st.TTL = time.Duration(lease.TTL)
	st.Remaining = min(max(time.Unix(0, lease.Expires).Sub(now), 0), st.TTL)
	return st, nil
}

// WithLease attaches the key to a lease, so that it disappears when the lease ends. If the lease has ended
// already, the write fails with [ErrLeaseNotFound].
func WithLease(id LeaseID) PutOption {
	return func(w *kvpb.Write) error {
		if id == 0 {
			return fmt.Errorf("%w: lease ID 0", structures.ErrInvalid)
		}
		w.Lease = uint64(id)
		return nil
	}
}

func leaseNotFound(id uint64) error { return fmt.Errorf("%w: ID %d", ErrLeaseNotFound, id) }
