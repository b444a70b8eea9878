package retention

import (
	"math/rand/v2"
	"testing"

	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
)

// TestTailInBytes holds a tail against all entries: it never gives up one that is nearer than
// the limit, keeps little more, and knows how much lies behind an entry.
func TestTailInBytes(t *testing.T) {
	t.Parallel()
	fixture.Seeds(t, 20, func(t *testing.T, rng *rand.Rand) {
		const limit = 10 << 20
		tl := Tail{reach: catchUpLog * limit}
		var sizes []int // of entry i+1
		largest := 1 + rng.IntN(3<<20)
		for i := range 500 {
			size := rng.IntN(largest)
			sizes = append(sizes, size)
			tl.Add(uint64(i+1), size)
			begin, behind := tl.Begin(limit), 0
			for _, n := range sizes[begin:] {
				behind += n
			}
			if begin > 0 && behind < limit {
				t.Fatalf("after entry %d only %d bytes are kept", i+1, behind)
			}
			if behind > limit+2*TailStep+2*largest {
				t.Fatalf("after entry %d, %d bytes are kept", i+1, behind)
			}
			if len(tl.marks) > catchUpLog*limit/TailStep+3 {
				t.Fatalf("%d marks", len(tl.marks))
			}
			at, behind := rng.IntN(i+1), 0
			for _, n := range sizes[at:] {
				behind += n
			}
			known := int(tl.Since(uint64(at)))
			if known < behind || behind < catchUpLog*limit && known > behind+TailStep+largest {
				t.Fatalf("after entry %d, %d bytes are said to be behind %d: there are %d", i+1, known, at, behind)
			}
		}
	})
}

func TestSkippedLogWidensTheReach(t *testing.T) {
	t.Parallel()
	const snapshot, skipped = 256, 512 // in MiB, and in entries
	var tl Tail
	tl.SizeFor(snapshot << 20)
	tl.AllowForSkipped(skipped << 20)
	for index := range uint64(catchUpLog*snapshot + skipped + 100) {
		tl.Add(index+1, 1<<20)
	}
	if _, inReach := tl.SpaceToKeep(100, 0); !inReach {
		t.Error("a reader that starts before the skipped log is out of reach")
	}
	if _, inReach := tl.SpaceToKeep(99, 0); inReach {
		t.Error("the reach has no bound")
	}
}
