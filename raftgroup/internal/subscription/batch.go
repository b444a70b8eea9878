package subscription

import "slices"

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

// batch holds the changes that the cursor has passed and a handle has not confirmed. Delivery owns it.
type batch struct {
	changes [][]byte
	bytes   int
	ends    []int    // for each entry, how many changes the batch has up to its end
	indexes []uint64 // of those entries
}

// addToBatch takes the changes that are ready. It first applies the batch if they do not fit into it.
func (m *machine) addToBatch(d *deliverer) {
	b, bytes := &m.batch, 0
	for _, change := range d.ready {
		bytes += len(change)
	}
	if len(b.changes)+len(d.ready) > maxBatchChanges || b.bytes+bytes > maxBatchBytes {
		m.applyBatch()
	}
	b.changes, b.bytes = append(b.changes, d.ready...), b.bytes+bytes
	b.ends, b.indexes = append(b.ends, len(b.changes)), append(b.indexes, d.index())
	clear(d.ready)
	d.ready = d.ready[:0]
	if len(b.changes) >= maxBatchChanges || b.bytes >= maxBatchBytes {
		m.applyBatch()
	}
}

// applyBatch returns when the reader has confirmed the batch.
func (m *machine) applyBatch() {
	b := &m.batch
	if len(b.changes) == 0 {
		return
	}
	if m.broken == nil {
		_ = m.call("Apply", func() error { m.handle.ApplyBatch(b.changes, b.ends, m.onConfirmed); return nil })
	}
	if m.broken == nil {
		m.progress.advance(b.indexes[len(b.indexes)-1], nil, nil)
	}
	clear(b.changes)
	*b = batch{changes: b.changes[:0], ends: b.ends[:0], indexes: b.indexes[:0]}
}

// onConfirmed answers the proposals and reads that need only the first changes of the batch.
func (m *machine) onConfirmed(changes int) {
	m.startWatch()
	m.obstacles.consumerResumed()
	if entries, _ := slices.BinarySearch(m.batch.ends, changes+1); entries > 0 {
		m.progress.advance(m.batch.indexes[entries-1], nil, nil)
	}
}
