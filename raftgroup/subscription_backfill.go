package raftgroup

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
)

// A subscription whose replica is taken away by healing gets another one, whose
// log begins behind the snapshot that it was seeded with. A snapshot that was made
// meanwhile may be a little newer than the place where the delivery stands. The
// other replicas keep the entries before it for a while (Config.CompactionTail):
// so those in between are asked for, and the consumer need not load.

// maxBackfill bounds the entries that are kept for a delivery meanwhile.
const maxBackfill = 4 << 20

// backfill is a stretch of the log on its way from other replicas.
type backfill struct {
	done    chan struct{} // closed: entries are here, or none are to be had
	entries []*raftpb.Entry
}

// startBackfill begins to get what is missing between the delivery's place and the
// replica's log, if that is little. Nil: it is not, or the host closes.
func (d *deliverer) startBackfill() *backfill {
	g, h, at := d.group, d.sub.host, d.cursor.State
	first, err := g.store.FirstIndex()
	if err != nil || first <= at.Index+1 || first-at.Index-1 > h.cfg.CompactionTail {
		return nil
	}
	b, from, term := &backfill{done: make(chan struct{})}, at.Index+1, at.Term
	begun := h.spawn(func() {
		entries, err := h.fetchRange(g, from, first, term)
		if err != nil {
			g.log.Debug("entries before this replica's log are not to be had, its subscription loads", "from", from, "to", first, "error", err)
		}
		b.entries = entries
		close(b.done)
		d.sub.notify()
	})
	if !begun {
		return nil
	}
	return b
}

// crossGap goes on where the replica's log begins behind the delivery's place: with a
// backfill, if the replica has just come, or by a load.
func (d *deliverer) crossGap() step {
	if d.switched && d.backfill == nil {
		d.backfill = d.startBackfill()
	}
	d.switched = false
	if d.backfill == nil {
		return d.jump(d.group, false)
	}
	select {
	case <-d.backfill.done:
	default:
		return stepWait
	}
	d.cursor.Prefetched, d.backfill = d.backfill.entries, nil
	if len(d.cursor.Prefetched) == 0 {
		return d.jump(d.group, false)
	}
	return 0
}

// fetchRange asks the other replicas for the committed entries from first up to but
// without end: all of them, or none. The entry before first is of a term.
func (h *Host) fetchRange(g *Group, first, end, term uint64) ([]*raftpb.Entry, error) {
	errs := []error{fmt.Errorf("group %s: no replica reached that has the entries from %d on", g.key, first)}
	for _, node := range h.otherMembers(g) {
		got, err := h.fetchRangeFrom(node, g, first, end, term)
		if err == nil || errors.Is(err, errLargeGap) {
			return got, err
		}
		errs = append(errs, fmt.Errorf("from node %s: %w", node, err))
	}
	return nil, errors.Join(errs...)
}

// errLargeGap says that a backfill would be more than maxBackfill.
var errLargeGap = errors.New("too many bytes are missing")

// fetchRangeFrom is fetchRange from one node, which has the time of one call for it.
func (h *Host) fetchRangeFrom(node id.Node, g *Group, first, end, term uint64) (got []*raftpb.Entry, err error) {
	ctx, cancel := h.tasks.Within(h.ctx, h.cfg.CallTimeout)
	defer cancel()
	for next, bytes := first, 0; next < end; next = first + uint64(len(got)) {
		resp, err := h.askEntries(ctx, h.cfg.CallTimeout, node, g, next)
		if err != nil {
			return nil, err
		}
		entries, err := decodeEntries(resp.Entries, next, term)
		if err != nil {
			return nil, err
		}
		if len(entries) == 0 {
			return nil, fmt.Errorf("group %s: entry %d is not there", g.key, next)
		}
		for _, e := range entries {
			bytes, term = bytes+len(e.GetData()), e.GetTerm()
		}
		if bytes > maxBackfill {
			return nil, fmt.Errorf("group %s: entries %d to %d: %w", g.key, first, end, errLargeGap)
		}
		got = append(got, entries...)
	}
	return got[:end-first], nil
}
