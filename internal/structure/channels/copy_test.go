package channels

import (
	"bytes"
	"runtime"
	"testing"
)

func TestSnapshotIsReadIntoOneAllocation(t *testing.T) {
	const size = 8 << 20
	c, from := NewCopy(nil), bytes.NewReader(make([]byte, size))
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	snapshot, err := c.readSnapshot(from)
	runtime.ReadMemStats(&after)
	if err != nil || len(snapshot) != size {
		t.Fatalf("read %d bytes: %v", len(snapshot), err)
	}
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > size+size/10 {
		t.Errorf("allocated %d bytes for a snapshot of %d", allocated, size)
	}
}
