package snapfiles

import (
	"context"
	"io"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/snapshot"
)

// holderNet is a network on which every peer serves one snapshot.
type holderNet struct {
	fixture.Alone
	store *snapshot.Store
	ref   snapshot.Ref
}

func (n holderNet) Fetch(context.Context, id.Node, []byte) (io.ReadCloser, error) {
	return n.store.Raw(1, n.ref, 0)
}

// The disk has space for two snapshots. A step has dropped the previous one, and the job that removes its file has
// not run yet when the next snapshot begins.
func TestDroppedFileIsRemovedBeforeTheNextOne(t *testing.T) {
	t.Parallel()
	const size = 64 << 10
	open := func(t *testing.T, fs *memfs.FS, net holderNet) (*Store, Dir) {
		snapshots, err := snapshot.OpenStore(snapshot.Options{FS: fs, Dir: "snapshots"})
		if err != nil {
			t.Fatal(err)
		}
		cfg := hostenv.Config{Node: fixture.NodeN(1), Snapshots: snapshots, Clock: fixture.FixedClock{}, Network: net, Directory: net}
		return NewStore(hostenv.New(cfg)), Dir{LocalID: 1, Files: new(Files)}
	}
	write := func(t *testing.T, st *Store, dir Dir, index uint64) snapshot.Ref {
		state := grouplog.NewState(id.Group{}, map[id.Replica]id.Node{1: fixture.NodeN(1)}, grouplog.Options{})
		state.Index, state.Term = index, 1
		ref, err := st.WriteSnapshot(dir, state, 1, func(w io.Writer) error { _, err := w.Write(make([]byte, size)); return err }, false)
		if err != nil {
			t.Fatal(err)
		}
		dir.Files.Unpin(ref)
		return ref
	}
	for _, how := range []string{"produced", "fetched"} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			holder, holderDir := open(t, memfs.New(), holderNet{})
			next := write(t, holder, holderDir, 30)
			fs := memfs.New()
			st, dir := open(t, fs, holderNet{store: holder.env.Snapshots, ref: next})
			write(t, st, dir, 10)
			held := write(t, st, dir, 20)
			fs.SetCapacity(fs.Used() + size/2)
			dir.Files.SetNamed(held, snapshot.Ref{})
			dir.Files.LetGo.Store(true)

			if dir.Files.Pin(next); how == "produced" {
				write(t, st, dir, next.Index)
			} else if _, _, err := st.Fetch(dir, next, fixture.NodeN(2), []id.Node{fixture.NodeN(2)}, nil); err != nil {
				t.Fatal(err)
			}
			if _, err := st.SnapshotState(dir, held); err != nil {
				t.Errorf("the held snapshot: %v", err)
			}
		})
	}
}
