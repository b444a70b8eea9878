package subscription

import "go.etcd.io/raft/v3/raftpb"

// ReadEntries implements grouplog.EntryReader for the deliverer's own cursor.
//
// A consumer that has made a snapshot is behind all others, by what was committed meanwhile and what comes while it
// reads that. For that it gets as much again without the page cache: if it has not caught up by then, it needs the faster way.
func (d *deliverer) ReadEntries(lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	d.releaseBorrowed()
	if entries := d.group.BorrowEntries(lo, hi, maxBytes, &d.borrowed); len(entries) > 0 {
		return entries, nil
	}
	return d.group.Log(d.index() < d.aloneUpTo).ReadEntries(lo, hi, maxBytes)
}

// releaseBorrowed releases the buffers of the entries that were read last, once all of those are handed over.
// If a batch still has some of their changes, it takes the buffers over.
func (d *deliverer) releaseBorrowed() {
	if len(d.cursor.Prefetched) > 0 || len(d.ready) > 0 {
		return
	}
	if m := d.delivery.machine; m != nil && len(m.batch.changes) > 0 {
		for _, buffer := range d.borrowed {
			m.batch.borrowed.Retain(buffer)
		}
	}
	d.borrowed.Release()
}
