package hashiraft_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/hashiraft"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
)

func command(index uint64, data string) *raft.Log {
	return &raft.Log{Index: index, Term: 3, Type: raft.LogCommand, Data: []byte(data), AppendedAt: time.Now()}
}

func logOf(t *testing.T, logs ...*raft.Log) *raft.InmemStore {
	store := raft.NewInmemStore()
	modelrig.Is(t, store.StoreLogs(logs), nil)
	return store
}

func TestImportLog(t *testing.T) {
	ctx, cluster := modelrig.Start(t, 1)
	ring := modelrig.Must(copycat.NewKeyring(1, bytes.Repeat([]byte{7}, 32)))(t)
	for name, c := range map[string]struct {
		before, after int // commands around the snapshot, which exists if one precedes it
		ring          *copycat.Keyring
	}{"only a log": {0, 150, nil}, "only a snapshot": {5, 0, nil}, "both": {5, 150, nil}, "encrypted": {5, 5, ring}} {
		t.Run(name, func(t *testing.T) {
			model, id, cc := newLedger(), copycat.NamedID(name), cluster.Nodes[0]
			opts := []hashiraft.Option{hashiraft.RequireImport()}
			if c.ring != nil {
				cc, opts = modelrig.Must(copycat.Encrypted(cc, c.ring))(t), append(opts, hashiraft.WithKeyring(c.ring))
			}
			old := startOld(t, model)
			for i := range c.before + c.after {
				modelrig.Is(t, old.Apply(fmt.Append(nil, i%7, "=", i), 0).Error(), nil)
				if i+1 == c.before {
					modelrig.Is(t, old.Snapshot().Error(), nil)
				}
			}
			modelrig.Is(t, errors.Join(old.Barrier(0).Error(), old.Shutdown().Error()), nil)
			stores := func() string {
				return fmt.Sprint(len(modelrig.Must(old.snapshots.List())(t)), modelrig.Must(old.logs.FirstIndex())(t), modelrig.Must(old.logs.LastIndex())(t))
			}
			before := stores()
			modelrig.Is(t, hashiraft.ImportLog(ctx, cc, id, old.snapshots, old.logs, batchingLedger{newLedger()}), nil)
			modelrig.Is(t, hashiraft.ImportLog(ctx, cc, id, old.snapshots, old.logs, newLedger()), copycat.ErrExists)
			modelrig.Equal(t, stores(), before)

			fsm := newLedger()
			g := modelrig.Must(hashiraft.Open(ctx, cluster.Nodes[0], id, fsm, opts...))(t)
			modelrig.Equal(t, fsm.values(), model.values())
			next := g.Apply([]byte("new=x"), 0) // the ledger skips an index or a term that is not new
			modelrig.Equal[any](t, next.Response(), 1)
			modelrig.Equal(t, next.Index(), old.LastIndex()+1)
		})
	}
}

func TestImportLogWithoutCommandsRestoresNothing(t *testing.T) {
	ctx, cluster := modelrig.Start(t, 1)
	logs, fsm := logOf(t, &raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration}), newTally()
	modelrig.Is(t, hashiraft.ImportLog(ctx, cluster.Nodes[0], jobs, raft.NewInmemSnapshotStore(), logs, newTally()), nil)
	g := modelrig.Must(hashiraft.Open(ctx, cluster.Nodes[0], jobs, fsm, hashiraft.RequireImport()))(t)
	modelrig.Equal[any](t, g.Apply([]byte("a"), 0).Response(), 1)
	modelrig.Equal(t, fsm.restores, 0)
}

func TestFailedImportLogLeavesNothing(t *testing.T) {
	ctx, cluster := t.Context(), copycattest.StartCluster(t, 1) // not in parallel
	temp := t.TempDir()
	t.Setenv("TMPDIR", temp)
	ended, cancel := context.WithCancel(ctx)
	cancel()
	none, truncated := raft.NewInmemSnapshotStore(), raft.NewInmemSnapshotStore()
	modelrig.Must(truncated.Create(1, 1, 3, raft.Configuration{}, 1, nil))(t)
	one := logOf(t, command(1, "k=v"))
	importing := func(ctx context.Context, snapshots raft.SnapshotStore, logs raft.LogStore, fsm raft.FSM) error {
		return hashiraft.ImportLog(ctx, cluster.Nodes[0], jobs, snapshots, logs, fsm)
	}
	modelrig.Is(t, importing(ctx, none, one, nil), copycat.ErrConfig)
	modelrig.Is(t, importing(ctx, none, logOf(t), newLedger()), hashiraft.ErrNoSnapshot)
	modelrig.Is(t, importing(ctx, none, logOf(t, command(2, "k=v")), newLedger()), raft.ErrLogNotFound)
	modelrig.Is(t, importing(ctx, truncated, one, newLedger()), io.EOF)
	modelrig.Is(t, importing(ctx, none, logOf(t, command(1, "panic")), newTally()), copycat.ErrStateMachine)
	modelrig.Is(t, importing(ctx, none, one, faultyLedger{newLedger(), func(raft.SnapshotSink) error { return io.ErrShortWrite }}), io.ErrShortWrite)
	modelrig.Equal(t, importing(ctx, none, one, faultyLedger{newLedger(), raft.SnapshotSink.Cancel}) != nil, true)
	modelrig.Is(t, importing(ended, none, one, newLedger()), context.Canceled)

	modelrig.Is(t, importing(ctx, none, one, newLedger()), nil)
	modelrig.Equal(t, len(modelrig.Must(os.ReadDir(temp))(t)), 0)
}

func TestImportLogSkipsACorruptSnapshotOnlyIfTheLogReplacesIt(t *testing.T) {
	ctx, cluster := modelrig.Start(t, 1)
	logs := []*raft.Log{command(1, "k=1"), command(2, "k=2"), command(3, "k=3"), command(4, "k=4"), command(5, "k=5")}
	overwritten := command(4, "k=never committed")
	overwritten.Term--
	for name, c := range map[string]struct {
		corrupt int // of the snapshots after the entries 4 and 2
		logs    []*raft.Log
		want    string // "": the import fails
	}{
		"whole log":            {1, logs, "12345"},
		"compacted log":        {1, logs[2:], "12345"},
		"log begins too late":  {1, logs[3:], ""},
		"log ends too early":   {1, logs[:3], ""},
		"empty log":            {1, nil, ""},
		"log of another term":  {1, []*raft.Log{logs[2], overwritten}, ""},
		"all snapshots broken": {2, logs, ""},
	} {
		t.Run(name, func(t *testing.T) {
			dir, model := t.TempDir(), newLedger()
			snapshots := modelrig.Must(raft.NewFileSnapshotStore(dir, 2, io.Discard))(t)
			for _, log := range logs[:4] {
				if model.Apply(log); log.Index%2 == 0 {
					sink := modelrig.Must(snapshots.Create(1, log.Index, log.Term, raft.Configuration{}, 1, nil))(t)
					modelrig.Is(t, modelrig.Must(model.Snapshot())(t).Persist(sink), nil)
				}
			}
			all := modelrig.Must(snapshots.List())(t)
			for _, meta := range all[:c.corrupt] {
				modelrig.Is(t, os.WriteFile(filepath.Join(dir, "snapshots", meta.ID, "state.bin"), []byte("?"), 0o600), nil)
			}

			id, fsm := copycat.NamedID(name), newLedger()
			err := hashiraft.ImportLog(ctx, cluster.Nodes[0], id, snapshots, logOf(t, c.logs...), newLedger())
			if c.want == "" {
				if err == nil || !strings.Contains(err.Error(), all[0].ID) {
					t.Fatalf("got %v, want an error that names the corrupt snapshot", err)
				}
				return
			}
			modelrig.Is(t, err, nil)
			modelrig.Must(hashiraft.Open(ctx, cluster.Nodes[0], id, fsm, hashiraft.RequireImport()))(t)
			modelrig.Equal(t, fsm.values()["k"], c.want)
		})
	}
}
