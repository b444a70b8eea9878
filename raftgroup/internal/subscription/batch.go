package subscription

import "github.com/copycat-replication/copycat/raftgroup/internal/grouplog"

// The reader of a handle confirms each batch before it gets the next one. At ordinary rates a log entry has one change,
// so with a batch for each entry, a reader could neither batch its own work nor spread it over workers. A handle's
// batch therefore has all the entries that are waiting. Delivery never waits to fill a batch: it applies the batch
// before it waits, ends, or captures or restores a snapshot.

const (
	maxBatchChanges = 256
	maxBatchBytes   = 1 << 20
)

// batch holds the changes that the cursor has passed and a handle has not received. Delivery owns it.
type batch struct {
	changes [][]byte
	bytes   int
	first   uint64 // the commit number of changes[0]
	index   uint64 // of the last entry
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
	if len(b.changes) == 0 {
		b.first = d.readyFrom.First
	}
	b.changes, b.bytes, b.index = append(b.changes, d.ready...), b.bytes+bytes, d.index()
	clear(d.ready)
	d.ready = d.ready[:0]
	if len(b.changes) >= maxBatchChanges || b.bytes >= maxBatchBytes {
		m.applyBatch()
	}
}

// applyBatch returns when the reader has confirmed the batch. Only then are proposals and reads answered.
func (m *machine) applyBatch() {
	b := &m.batch
	if len(b.changes) == 0 {
		return
	}
	if m.broken == nil {
		_ = m.call("Apply", func() error { m.applyChanges(nil, &grouplog.Delivery{First: b.first, Payloads: b.changes}); return nil })
	}
	if m.broken == nil {
		m.progress.advance(b.index, nil, nil)
	}
	clear(b.changes)
	b.changes, b.bytes = b.changes[:0], 0
}
