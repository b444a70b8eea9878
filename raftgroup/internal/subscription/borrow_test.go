package subscription

import (
	"bytes"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/internal/sys/largebuf"
)

func TestBorrowedBufferStaysUntilItsChangesAreApplied(t *testing.T) {
	t.Parallel()
	change := []byte("change")
	buffer := (&largebuf.Pool{Overwrite: true}).Copy(change)
	m := new(machine)
	d := &deliverer{delivery: &delivery{machine: m}, borrowed: largebuf.Set{buffer}}
	expectIntact := func(where string) {
		if d.releaseBorrowed(); !bytes.Equal(buffer.Bytes(), change) {
			t.Fatalf("the buffer was released while its change was %s", where)
		}
	}
	d.cursor.Prefetched = []*raftpb.Entry{{Data: buffer.Bytes()}}
	expectIntact("ahead of the cursor")
	d.cursor.Prefetched, d.ready = nil, [][]byte{buffer.Bytes()}
	expectIntact("ready")
	m.batch.take(d, len(change))
	expectIntact("in a batch")
	if m.batch.reset(); bytes.Equal(buffer.Bytes(), change) {
		t.Error("the buffer was not released after the batch")
	}
}
