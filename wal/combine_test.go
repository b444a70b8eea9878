package wal

import (
	"bytes"
	"hash/crc32"
	"math/rand/v2"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

func TestShiftedSeedGivesTheSameChecksum(t *testing.T) {
	t.Parallel()
	random := rand.NewChaCha8([32]byte{1})
	data := make([]byte, 1<<20+7)
	_, _ = random.Read(data)
	for _, n := range []int{0, 1, 2, 255, combineFrom, combineFrom + 1, 1<<20 - 1, len(data)} {
		a, b := uint32(random.Uint64()), uint32(random.Uint64())
		got := crc32.Update(a, castagnoli, data[:n]) ^ shiftCRC(a^b, n)
		if want := crc32.Update(b, castagnoli, data[:n]); got != want {
			t.Errorf("%d bytes: checksum %08x, want %08x", n, got, want)
		}
	}
}

// Recovery reads every byte of a frame for its checksum, so it accepts only what earlier releases would have written.
func TestFramesWithLargeAndSmallRecordsAreRecovered(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(o *Options) { o.SegmentSize = 4 << 20 })
	sizes := []int{combineFrom, 10, 3 * combineFrom, combineFrom + 1, 0, combineFrom - 20, 2 * combineFrom}
	groups := []uint64{r.group(), r.group()}
	var batch []Update
	for _, g := range groups {
		var mixed []*raftpb.Entry
		for i, size := range sizes {
			mixed = append(mixed, entry(g, uint64(i+1), 1, size))
		}
		batch = append(batch, Update{Group: g, Entries: mixed[:4]}, Update{Group: g, Entries: mixed[4:], HardState: hard(1, 1, 4)})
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
