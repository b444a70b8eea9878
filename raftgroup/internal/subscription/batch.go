package subscription

import (
	"slices"

	"github.com/copycat-replication/copycat/internal/sys/largebuf"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// The reader of a handle confirms each batch before it gets the next one. At ordinary rates a log entry has one change,
// so with a batch for each entry, a reader could neither batch its own work nor spread it over workers. A handle's
// batch therefore has all the entries that are waiting. Delivery never waits to fill a batch: it applies the batch
// before it waits, ends, or captures or restores a snapshot.
//
// Progress still counts by the entry. So a caller does not wait for the changes after its own, and a slow reader is
// not taken for a stalled one.

const (
	maxBatchChanges = 256
	maxBatchBytes   = 1 << 20
)

// batch holds the changes that the cursor has passed, and that a handle has not confirmed or a BatchApplier has not
// applied. Delivery owns it.
type batch struct {
	changes  [][]byte
	bytes    int
	ends     []int        // for each entry, how many changes the batch has up to its end
	indexes  []uint64     // of those entries
	borrowed largebuf.Set // of those entries that the cursor has left behind: see releaseBorrowed

	// Only for a BatchApplier.
	commits    []api.CommitChanges
	deliveries []grouplog.Delivery // they tell whose proposals the results answer
	at         *grouplog.State     // after the last entry; valid only for a TimerHandler, whose batch is applied at once
}

// take moves the changes that are ready, of so many bytes, into the batch.
func (b *batch) take(d *deliverer, bytes int) {
	b.changes, b.bytes = append(b.changes, d.ready...), b.bytes+bytes
	b.ends, b.indexes = append(b.ends, len(b.changes)), append(b.indexes, d.index())
	clear(d.ready)
	d.ready = d.ready[:0]
}

func (b *batch) reset() {
	clear(b.changes)
	clear(b.commits)
	clear(b.deliveries)
	b.borrowed.Release()
	*b = batch{changes: b.changes[:0], ends: b.ends[:0], indexes: b.indexes[:0], commits: b.commits[:0], deliveries: b.deliveries[:0]}
}

func bytesOf(changes [][]byte) (bytes int) {
	for _, change := range changes {
		bytes += len(change)
	}
	return bytes
}

// addToBatch takes the changes that are ready. It first applies the batch if they do not fit into it.
func (m *machine) addToBatch(d *deliverer) {
	b, bytes := &m.batch, bytesOf(d.ready)
	if len(b.changes)+len(d.ready) > maxBatchChanges || b.bytes+bytes > maxBatchBytes {
		m.applyBatch()
	}
	b.take(d, bytes)
	if len(b.changes) >= maxBatchChanges || b.bytes >= maxBatchBytes {
		m.applyBatch()
	}
}

// applyBatch returns when the reader has confirmed the batch, or the BatchApplier has applied it.
func (m *machine) applyBatch() {
	b := &m.batch
	if len(b.changes) == 0 {
		return
	}
	defer b.reset()
	switch {
	case m.broken != nil:
	case m.handle == nil:
		m.applyCommits()
	case m.call("Apply", func() error { m.handle.ApplyBatch(b.changes, b.ends, m.onConfirmed); return nil }) == nil:
		m.progress.advance(b.indexes[len(b.indexes)-1], nil, nil)
	}
}

// onConfirmed answers the proposals and reads that need only the first changes of the batch.
func (m *machine) onConfirmed(changes int) {
	m.noteProgress()
	if entries, _ := slices.BinarySearch(m.batch.ends, changes+1); entries > 0 {
		m.progress.advance(m.batch.indexes[entries-1], nil, nil)
	}
}
