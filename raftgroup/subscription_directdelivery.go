package raftgroup

import (
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

const (
	// maxDirectBytes bounds the bytes, and maxDirectSubs the subscriptions, that a
	// step hands commits out to itself. It is what a step of a group among many
	// commits; larger batches are worth a goroutine of their own.
	maxDirectBytes = 16 << 10
	maxDirectSubs  = 4
)

// directDelivery lets a group's step hand out what it has just applied, while the
// goroutine of the delivery waits for that. It saves reading the log, where these
// entries are again, and two changes of goroutines for each commit: where many groups
// commit a little each, that was a sixth of all work.
//
// A deliverer belongs to its goroutine, except from lend to reclaim, when it belongs to
// whoever holds mu. A step holds it over sends that do not wait.
type directDelivery struct {
	mu   sync.Mutex
	lent *deliverer // nil: its goroutine has it
}

// lend lets steps hand out. The caller has seen that there is nothing to do; of
// what is applied meanwhile it is notified, or it is handed out.
func (h *directDelivery) lend(d *deliverer) {
	h.mu.Lock()
	h.lent = d
	h.mu.Unlock()
}

// reclaim ends that.
func (h *directDelivery) reclaim() { h.lend(nil) }

// tellSubscriptions has entries delivered that were just applied.
func (g *Group) tellSubscriptions(entries []*raftpb.Entry) {
	direct := len(g.subs) <= maxDirectSubs && canDeliverDirect(entries)
	for _, sub := range g.subs {
		g.maybeStartDelivery(sub)
		if !direct || !sub.deliverDirect(g, entries) {
			sub.notify()
		}
	}
}

// canDeliverDirect reports whether entries are few and small, and nothing but changes.
func canDeliverDirect(entries []*raftpb.Entry) bool {
	size := 0
	for _, e := range entries {
		if size += len(e.GetData()); size > maxDirectBytes || e.GetType() != raftpb.EntryNormal {
			return false
		}
		if kind, _, err := grouplog.EntryKind(e.GetData()); err != nil || kind != grouplog.KindBatch {
			return false
		}
	}
	return len(entries) > 0
}

// deliverDirect hands out the payloads of entries, if delivery waits and has come to
// them. False: not all of them, and delivery is to be notified.
func (s *Subscription) deliverDirect(g *Group, entries []*raftpb.Entry) bool {
	s.direct.mu.Lock()
	defer s.direct.mu.Unlock()
	d := s.direct.lent
	if d == nil || d.group != g || s.group.Load() != g || s.drainAt.Load() > 0 ||
		d.rendezvous != nil || d.backfill != nil || len(d.ready) > 0 || len(d.cursor.Prefetched) > 0 || d.index()+1 != entries[0].GetIndex() {
		return false
	}
	for _, e := range entries {
		got, err := d.cursor.Apply(e)
		if err != nil {
			return false // delivery meets it again, and reports it
		}
		d.switched = false
		s.deliveredIndex.Store(d.cursor.State.Index)
		for i, p := range got.Payloads {
			if !s.trySend(p) {
				d.ready = got.Payloads[i:]
				return false
			}
			got.Payloads[i] = nil
		}
	}
	d.cursor.ReleasePayloads()
	return true
}
