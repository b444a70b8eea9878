package replica

import (
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/snapkeeper"
	"github.com/copycat-replication/copycat/snapshot"
)

// TestLogForOthersLeavesRoom: what is kept for a member that catches up is let go of while there is
// room for the snapshots that do that. A disk that it fills stays full.
func TestLogForOthersLeavesRoom(t *testing.T) {
	t.Parallel()
	fs := memfs.New()
	snaps, err := snapshot.OpenStore(snapshot.Options{FS: fs, Dir: "snapshots", Reserve: 4 << 20})
	if err != nil {
		t.Fatal(err)
	}
	g := &Replica{activeState: &activeState{}, store: &groupStorage{}, host: bareRuntime(hostenv.Config{Snapshots: snaps})}
	g.tail.SizeFor(1 << 20)
	g.tail.Add(1, 2<<20)
	var adopting snapkeeper.Keeper
	adopting.Load(snapshot.Ref{Index: 10}, snapshot.Ref{Index: 5, Size: 1 << 20}) // the file of the previous one has been removed
	adopting.Installing(snapshot.Ref{Index: 20})
	for _, k := range []snapkeeper.Keeper{{}, adopting} {
		g.snaps = k
		for free, keeps := range map[int64]bool{8 << 20: true, 6 << 20: true, 11 << 19: false} {
			fs.SetCapacity(free)
			if got := g.mayKeepLog(0); got != keeps {
				t.Errorf("%d KiB are free, %d is held: the log is kept: %t", free>>10, k.Held().Index, got)
			}
		}
	}
}
