package wal

import (
	"bytes"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/internal/sys/largebuf"
	"github.com/copycat-replication/copycat/internal/vfs"
)

// Recovery reads every byte of a frame for its checksum, so it accepts only what earlier releases would have written.
func TestFramesWithLargeAndSmallRecordsAreRecovered(t *testing.T) {
	t.Parallel()
	t.Run("in memory", func(t *testing.T) { recoverMixedFrames(t, newRig(t, func(o *Options) { o.SegmentSize = 4 << 20 })) })
	t.Run("on a disk", func(t *testing.T) { // only there are the entries written from where they are
		recoverMixedFrames(t, newRig(t, func(o *Options) { o.SegmentSize, o.FS, o.Dir = 4<<20, vfs.OS{}, t.TempDir() }))
	})
}

func recoverMixedFrames(t *testing.T, r *rig) {
	const large = largebuf.MinBytes
	sizes := []int{large, 10, 3 * large, large + 1, 0, large - 20, 2 * large}
	groups := []uint64{r.group(), r.group()}
	var batch []Update
	for _, g := range groups {
		var mixed []*raftpb.Entry
		for i, size := range sizes {
			mixed = append(mixed, entry(g, uint64(i+1), 1, size))
		}
		batch = append(batch, Update{Group: g, Entries: mixed[:4], Buffers: largebuf.Set{largebuf.Adopt(mixed[2].Data)}}, Update{Group: g, Entries: mixed[4:], HardState: hard(1, 1, 4)})
	}
	r.must(batch...)
	r.reopen()
	for _, g := range groups {
		got, err := r.all(g, 1, uint64(len(sizes)+1))
		if err != nil || len(got) != len(sizes) {
			t.Fatalf("group %d: %d entries, %v", g, len(got), err)
		}
		for i, e := range got {
			if !bytes.Equal(e.Data, entry(g, uint64(i+1), 1, sizes[i]).Data) {
				t.Errorf("group %d: entry %d has changed", g, i+1)
			}
		}
	}
}
