package sharded

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/copycat-replication/copycat/id"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/sys/pace"
)

// rebuilds has the incarnations that a server has met and that come from a recovery or promotion: the shard
// map's, and then each shard's. Such a group may have lost its latest steps of a move.
type rebuilds [1 + MaxShards]atomic.Pointer[id.Incarnation]

// mapSlot is the shard map's place in rebuilds and in pb.Map.Rebuilt.
const mapSlot = 0

func shardSlot(index uint32) int { return 1 + int(index) }

func (r *rebuilds) note(slot int, incarnation id.Incarnation) {
	if incarnation.Recovery == 0 {
		r[slot].Store(nil)
	} else {
		r[slot].Store(&incarnation)
	}
}

// isNew reports whether no audit has been started for the rebuild in a slot.
func (r *rebuilds) isNew(slot int, current *pb.Map) bool {
	met := r[slot].Load()
	if met == nil || slot >= len(current.Rebuilt) {
		return met != nil
	}
	return id.Incarnation{Birth: current.Rebuilt[slot].Birth, Recovery: current.Rebuilt[slot].Recovery}.Less(*met)
}

func (r *rebuilds) anyNew(current *pb.Map) bool {
	for slot := range r {
		if r.isNew(slot, current) {
			return true
		}
	}
	return false
}

// auditing is the map's Store during an audit. Servers of every release stop moving keys while Store is
// not their store's identity, and the map accepts fewer settled shards only together with a change of Store.
func (m *member) auditing() uint64 { return ^m.store }

// identityIn returns the identity that cursors carry. An audit does not change it.
func (m *member) identityIn(current *pb.Map) uint64 {
	if current.Store == m.auditing() {
		return m.store
	}
	return current.Store
}

// beginAudit edits the map to record a restore or new rebuilds, and reports whether there were any.
func (m *member) beginAudit(next *pb.Map) bool {
	restored := m.identityIn(next) != m.store
	if !restored && !m.rebuilds.anyNew(next) {
		return false
	}
	// An intact map knows whether keys have ever moved. If none have, the other shards need not be available.
	if restored || m.rebuilds.isNew(mapSlot, next) || next.Target > next.Initial {
		next.Store = m.auditing()
	}
	if next.Rebuilt = slices.Clone(next.Rebuilt); restored {
		next.Rebuilt = nil // these were incarnations of the original
	}
	for slot := range m.rebuilds {
		met := m.rebuilds[slot].Load()
		if met == nil || !m.rebuilds.isNew(slot, next) {
			continue
		}
		for len(next.Rebuilt) <= slot {
			next.Rebuilt = append(next.Rebuilt, &pb.Incarnation{})
		}
		next.Rebuilt[slot] = &pb.Incarnation{Birth: met.Birth, Recovery: met.Recovery}
	}
	return true
}

// awaitsAudit reports whether a request must wait because it is about the keys of a rebuilt shard. The shard may
// still claim keys that it had passed on, and the audit would drop a write to them.
func (m *member) awaitsAudit(req *pb.Request) bool {
	slot, current := shardSlot(req.Shard), m.state.Current()
	if m.rebuilds[slot].Load() == nil || current.Store == m.store && !m.rebuilds.isNew(slot, current) {
		return false
	}
	return req.Type == pb.Request_GET || req.Type == pb.Request_LIST || req.Command.GetWrite() != nil
}

// auditRebuilds runs the audits that become due while the store is open, until ctx ends.
func (m *member) auditRebuilds(ctx context.Context, rt *router) {
	for ctx.Err() == nil {
		changed, _ := m.handle.Watch(func() {}) // an error ends ctx
		if m.listed(m.state.Current()) {
			if err := m.audit(ctx, rt); err != nil {
				_ = pace.Sleep(ctx, tick)
				continue
			}
		}
		select {
		case <-changed:
		case <-m.rebuilt:
		case <-ctx.Done():
		}
	}
}
