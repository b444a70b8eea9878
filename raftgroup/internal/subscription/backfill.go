package subscription

import "go.etcd.io/raft/v3/raftpb"

// A subscription whose replica is taken away by healing gets another one, whose
// log begins behind the snapshot that it was seeded with. A snapshot that was made
// meanwhile may be a little newer than the place where the delivery stands. The
// other replicas keep the entries before it for a while (package retention):
// so those in between are asked for, and the consumer need not load.

// backfill is a stretch of the log on its way from other replicas.
type backfill struct {
	done    chan struct{} // closed: entries are here, or none are to be had
	entries []*raftpb.Entry
}

// startBackfill begins to get what is missing between the delivery's place and the
// replica's log, if that is little. Nil: it is not, or the host closes.
func (d *deliverer) startBackfill() *backfill {
	g, env, at := d.group, d.delivery.env, d.cursor.State
	first, err := g.FirstIndex()
	if err != nil || first <= at.Index+1 {
		return nil
	}
	if env.FixedTail && first-at.Index-1 > env.CompactionTail {
		return nil
	}
	b, from, term := &backfill{done: make(chan struct{})}, at.Index+1, at.Term
	begun := env.Spawn(func() {
		entries, err := g.FetchRange(from, first, term)
		if err != nil {
			env.Logger.Debug("entries before this replica's log are not to be had, its subscription loads", "group", g.Key().String(), "from", from, "to", first, "error", err)
		}
		b.entries = entries
		close(b.done)
		d.delivery.notify()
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
	if !isClosed(d.backfill.done) {
		return stepWait
	}
	d.cursor.Prefetched, d.backfill = d.backfill.entries, nil
	if len(d.cursor.Prefetched) == 0 {
		return d.jump(d.group, false)
	}
	return 0
}
