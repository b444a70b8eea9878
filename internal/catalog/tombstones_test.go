package catalog

import (
	"testing"

	"github.com/copycat-replication/copycat/id"
)

// BenchmarkSnapshotOfTombstones is for how long the node that makes a snapshot of the catalog answers
// nothing else, after a million deletions.
func BenchmarkSnapshotOfTombstones(b *testing.B) {
	const deleted = 1_000_000
	m := NewMachine()
	m.index = 2 * deleted
	for i := range uint64(deleted) {
		m.put(Record{Structure: structure(i + 1), Incarnation: id.Incarnation{Birth: 2*i + 1}, Deleted: 2*i + 2})
	}
	for b.Loop() {
		data, err := m.Snapshot()
		if err == nil {
			err = m.Restore(data)
		}
		if err != nil {
			b.Fatal(err)
		}
	}
}
