package retention

import (
	"testing"

	"github.com/copycat-replication/copycat/snapshot"
)

// The log has 100 entries of 1 MiB each. The snapshot is at the last one, and the reach is 80 MiB.
func TestHowMuchLogStays(t *testing.T) {
	t.Parallel()
	const mib = 1 << 20
	var tail Tail
	tail.SizeFor(20 * mib)
	for index := range uint64(100) {
		tail.Add(index+1, mib)
	}
	for name, c := range map[string]struct {
		size                          int64 // in MiB, like free and freed
		entries, slowest, free, freed uint64
		readers                       Readers
		want                          uint64
	}{
		"the limit in entries":                 {entries: 5, want: 95},
		"the limit in bytes":                   {entries: 1000, want: 80},
		"a short tail if all are current":      {entries: 1000, slowest: 100, want: 92},
		"as much as the snapshot":              {size: 12, entries: 1000, slowest: 100, want: 88},
		"more for a member that is down":       {entries: 1000, slowest: 85, want: 85},
		"the slowest streaming reader":         {free: 15, readers: Readers{Streaming: []uint64{60, 40, 50}, Pinned: []uint64{45}}, want: 40},
		"the slowest pinned reader":            {free: 15, readers: Readers{Streaming: []uint64{40}, Pinned: []uint64{30, 35}}, want: 30},
		"nothing for a reader before the log":  {free: 15, readers: Readers{First: 41, Streaming: []uint64{39, 40}}, want: 40},
		"nothing for a reader beyond reach":    {free: 15, readers: Readers{Streaming: []uint64{19}, Pinned: []uint64{19, 20}}, want: 20},
		"nothing without space for a snapshot": {free: 14, readers: Readers{Pinned: []uint64{30}}, want: 100},
		"an old snapshot's space counts":       {free: 14, freed: 1, readers: Readers{Pinned: []uint64{30}}, want: 30},
	} {
		target := tail.Target(snapshot.Ref{Index: 100, Size: c.size * mib}, c.entries, 20*mib, c.slowest)
		got := c.readers.Keep(target, func(from uint64) bool {
			space, inReach := tail.SpaceToKeep(from, c.freed*mib)
			return inReach && space <= c.free*mib
		})
		if got != c.want {
			t.Errorf("%s: compacts up to %d, want %d", name, got, c.want)
		}
	}
}
