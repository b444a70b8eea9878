package snapfiles

import (
	"errors"
	"io"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/snapshot"
)

// TestFilesDoNotHoldUpSteps: a snapshot's file is being synced, or an old one
// removed, on a disk that takes its time. What steps say of files meanwhile does not
// wait for that; who looks for a file does, and it is not removed then.
func TestFilesDoNotHoldUpSteps(t *testing.T) {
	t.Parallel()
	for name, slow := range map[string]memfs.Op{"making": memfs.OpSync, "removing": memfs.OpRemove} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			mem := memfs.New()
			store, err := snapshot.OpenStore(snapshot.Options{FS: mem, Dir: "snapshots"})
			if err != nil {
				t.Fatal(err)
			}
			var files Files
			write := func(index uint64) (snapshot.Ref, error) {
				w, err := store.Create(1, snapshot.Head{Index: index, Term: 1})
				if err != nil {
					t.Error(err)
					return snapshot.Ref{}, err
				}
				return files.commit(w)
			}
			old, err := write(1)
			if err != nil {
				t.Fatal(err)
			}
			files.Unpin(old)
			begun, hold := make(chan struct{}), make(chan struct{})
			mem.SetFault(func(op memfs.Op, _ string, _, _ int64) error {
				if op == slow {
					close(begun)
					mem.SetFault(nil)
					<-hold
				}
				return nil
			})
			ended := make(chan error, 1)
			go func() {
				if slow == memfs.OpRemove {
					ended <- files.retain(store, 1)
					return
				}
				_, err := write(2)
				ended <- err
			}()
			<-begun
			stepped, looked := make(chan struct{}), make(chan struct{})
			go func() {
				defer close(stepped)
				files.Pin(old)
				files.SetNamed(old, snapshot.Ref{})
				files.Unpin(old)
			}()
			go func() {
				defer close(looked)
				if err := files.clear(store, 1); err != nil {
					t.Error(err)
				}
			}()
			select {
			case <-stepped:
			case <-time.After(2 * time.Minute):
				t.Error("a step waits for a disk")
			}
			select {
			case <-looked:
				t.Error("a file is looked for that may be about to go")
			default:
			}
			close(hold)
			<-looked
			if err := <-ended; err != nil {
				t.Error(err)
			}
			<-stepped
			if err := files.retain(store, 1); err != nil {
				t.Error(err)
			}
			if err := store.Close(); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestNoSnapshotBehindTheRemoval: a subscription makes a snapshot of a replica that is removed at
// that moment. Its file once came amid the removal, which then failed, and stayed.
func TestNoSnapshotBehindTheRemoval(t *testing.T) {
	t.Parallel()
	mem := memfs.New()
	store, err := snapshot.OpenStore(snapshot.Options{FS: mem, Dir: "snapshots"})
	if err != nil {
		t.Fatal(err)
	}
	h := NewStore(hostenv.New(hostenv.Config{Snapshots: store, Clock: fixture.FixedClock{}}))
	g := Dir{LocalID: 1, Files: new(Files)}
	state := grouplog.NewState(id.Group{}, nil, grouplog.Options{})
	write := func(w io.Writer) error { _, err := w.Write([]byte("state")); return err }
	begun, hold := make(chan struct{}), make(chan struct{})
	mem.SetFault(func(op memfs.Op, _ string, _, _ int64) error {
		if op == memfs.OpRename { // the file gets its name
			mem.SetFault(nil)
			close(begun)
			<-hold
		}
		return nil
	})
	made := make(chan error, 1)
	go func() {
		_, err := h.WriteSnapshot(g, state, 1, write, false)
		made <- err
	}()
	<-begun
	g.Files.Gone.Store(true)
	removed := make(chan error, 1)
	go func() { removed <- g.Files.RemoveAll(store, 1) }()
	close(hold)
	if err := errors.Join(<-made, <-removed); err != nil {
		t.Error(err)
	}
	if _, err := h.WriteSnapshot(g, state, 1, write, false); !errors.Is(err, errReplicaRemoved) {
		t.Errorf("another one: %v", err)
	}
	if names, err := mem.List("snapshots"); err != nil || len(names) > 0 {
		t.Errorf("left on the disk: %q, %v", names, err)
	}
}
