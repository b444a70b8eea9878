package wal

import (
	"bytes"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

func TestOnlyLargeEntriesOnAFastDiskBypassTheCache(t *testing.T) {
	t.Parallel()
	large, small := &segment{live: 1000, liveBytes: 64 << 20}, &segment{live: 10_000, liveBytes: 64 << 20}
	for name, c := range map[string]struct {
		read     cacheBypass
		previous *segment
		want     bool
	}{
		"the disk is not measured yet": {cacheBypass{}, large, true},
		"a fast disk":                  {cacheBypass{1 << 30, time.Second}, large, true},
		"a disk of 125 MB a second":    {cacheBypass{64 << 20, time.Second / 2}, large, false},
		"small entries":                {cacheBypass{}, small, false},
		"no entries":                   {cacheBypass{}, &segment{}, false},
	} {
		if got := c.read.suits(c.previous); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

// Each entry is a batch of its own, so headers and padding lie between them.
func TestLargeEntriesAreReadAtOnceAfterARestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, readLargeEntriesAfterARestart) // in virtual time, the disk is always fast
}

func readLargeEntriesAfterARestart(t *testing.T) {
	r := newRig(t, func(o *Options) { o.SegmentSize = 2 << 20 })
	g, err := r.log.NewGroup()
	if err != nil {
		t.Fatal(err)
	}
	want := entries(g, 1, 40, 1, 64<<10)
	for _, e := range want {
		if err := r.try(Update{Group: g, Entries: []*raftpb.Entry{e}}); err != nil {
			t.Fatal(err)
		}
	}
	r.reopen()
	if order := r.log.index.order; order[0].uncached || !order[1].uncached {
		t.Error("want only the second segment to bypass the cache")
	}
	if end := r.log.ReadEnd(g, 1, 1<<20, 1); end < 15 {
		t.Errorf("one read ends before entry %d", end)
	}
	got, err := r.log.Entries(g, 1, 41, math.MaxUint64)
	if err != nil || !slices.EqualFunc(got, want, func(a, b *raftpb.Entry) bool { return bytes.Equal(a.GetData(), b.GetData()) }) {
		t.Errorf("read %d entries, or other ones: %v", len(got), err)
	}
}
