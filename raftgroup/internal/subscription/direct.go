package subscription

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

// CanDeliverDirect reports whether entries are few and small, and nothing but changes.
func CanDeliverDirect(subscriptions int, entries []*raftpb.Entry) bool {
	if subscriptions > maxDirectSubs {
		return false
	}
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

// DeliverDirect hands out the payloads of entries, if delivery waits and has come to
// them. False: not all of them, and delivery is to be notified.
func (p Port) DeliverDirect(g Source, entries []*raftpb.Entry) bool {
	return p.s.delivery.deliverDirect(g, entries)
}

func (dl *delivery) deliverDirect(g Source, entries []*raftpb.Entry) bool {
	dl.direct.mu.Lock()
	defer dl.direct.mu.Unlock()
	d := dl.direct.lent
	if d == nil || d.group != g || dl.source() != g || dl.drainAt.Load() > 0 ||
		d.rendezvous != nil || d.backfill != nil || len(d.ready) > 0 || len(d.cursor.Prefetched) > 0 || d.index()+1 != entries[0].GetIndex() {
		return false
	}
	d.applyShare()
	for _, e := range entries {
		got, err := d.cursor.Apply(e)
		if err != nil {
			return false // delivery meets it again, and reports it
		}
		d.switched = false
		dl.deliveredIndex.Store(d.cursor.State.Index)
		for i, payload := range got.Payloads {
			if !dl.commits.trySend(payload) {
				d.ready = got.Payloads[i:]
				return false
			}
			got.Payloads[i] = nil
		}
		d.noteHandedOver()
	}
	d.cursor.ReleasePayloads()
	return true
}
