package wal

import "testing"

func TestSegmentLimitSaysWhenEntriesMoveToTheColdStore(t *testing.T) {
	t.Parallel()
	const segment = 16 << 10
	r := newRig(t, func(o *Options) { o.SegmentSize, o.HotBytes, o.RoomyBytes = segment, 4*segment, 8*segment })
	g := r.group()
	var used, limit int64
	for last := uint64(1); r.log.Stats().ColdMoved == 0; last++ {
		used, limit = r.log.SegmentSpace()
		r.must(Update{Group: g, Entries: entries(g, last, last, 1, 1000), HardState: hard(1, 1, last)})
		r.reclaimAll()
	}
	if over := used - limit; over < 0 || over > segment {
		t.Errorf("entries have moved at %d bytes, and the limit was %d", used, limit)
	}
	r.fs.SetCapacity(r.fs.Used() + 4*segment)
	r.log.space.check()
	if _, limit = r.log.SegmentSpace(); limit > 5*segment {
		t.Errorf("the limit is still %d on a small disk", limit)
	}
}

func TestSmallEntriesLowerTheSegmentLimit(t *testing.T) {
	t.Parallel()
	s := &space{env: &env{opts: Options{HotBytes: 1 << 30, RoomyBytes: 3 << 30}}}
	s.free.Store(1 << 40)
	for entrySize, want := range map[int64]int64{100: 1 << 30, 512: 2 << 30, 64 << 10: 4 << 30} {
		if got := s.hotBytesFor(1000, 1000*entrySize); got != want {
			t.Errorf("the limit for entries of %d bytes is %d, want %d", entrySize, got, want)
		}
	}
}
