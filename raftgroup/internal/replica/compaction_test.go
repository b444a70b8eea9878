package replica

import (
	"math/rand/v2"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/snapshot"
)

// TestTailInBytes holds a tail against all entries: it never gives up one that is nearer than
// the limit, keeps little more, and knows how much lies behind an entry.
func TestTailInBytes(t *testing.T) {
	t.Parallel()
	fixture.Seeds(t, 20, func(t *testing.T, rng *rand.Rand) {
		const limit = 10 << 20
		tl := tail{reach: catchUpLog * limit}
		var sizes []int // of entry i+1
		largest := 1 + rng.IntN(3<<20)
		for i := range 500 {
			size := rng.IntN(largest)
			sizes = append(sizes, size)
			tl.add(uint64(i+1), size)
			begin, behind := tl.begin(limit), 0
			for _, n := range sizes[begin:] {
				behind += n
			}
			if begin > 0 && behind < limit {
				t.Fatalf("after entry %d only %d bytes are kept", i+1, behind)
			}
			if behind > limit+2*tailStep+2*largest {
				t.Fatalf("after entry %d, %d bytes are kept", i+1, behind)
			}
			if len(tl.marks) > catchUpLog*limit/tailStep+3 {
				t.Fatalf("%d marks", len(tl.marks))
			}
			at, behind := rng.IntN(i+1), 0
			for _, n := range sizes[at:] {
				behind += n
			}
			known := int(tl.since(uint64(at)))
			if known < behind || behind < catchUpLog*limit && known > behind+tailStep+largest {
				t.Fatalf("after entry %d, %d bytes are said to be behind %d: there are %d", i+1, known, at, behind)
			}
		}
	})
}

// TestLogForOthersLeavesRoom: what is kept for a member that catches up is let go of while there is
// room for the snapshots that do that. A disk that it fills stays full.
func TestLogForOthersLeavesRoom(t *testing.T) {
	t.Parallel()
	fs := memfs.New()
	snaps, err := snapshot.OpenStore(snapshot.Options{FS: fs, Dir: "snapshots", Reserve: 4 << 20})
	if err != nil {
		t.Fatal(err)
	}
	g := &Replica{activeState: &activeState{}, host: bareRuntime(hostenv.Config{Snapshots: snaps}), tail: tail{reach: catchUpLog << 20}} // snapshots of 1 MiB
	g.tail.add(1, 2<<20)
	for _, k := range []snapshotKeeper{
		{},
		{held: snapshot.Ref{Index: 10}, previous: snapshot.Ref{Index: 5, Size: 1 << 20}, adopting: snapshot.Ref{Index: 20}}, // makeRoom has removed the previous one
	} {
		g.snaps = k
		for free, keeps := range map[int64]bool{8 << 20: true, 6 << 20: true, 11 << 19: false} {
			fs.SetCapacity(free)
			if got := g.tail.mayKeepLog(g, 0); got != keeps {
				t.Errorf("%d KiB are free, %d is held: the log is kept: %t", free>>10, k.held.Index, got)
			}
		}
	}
}
