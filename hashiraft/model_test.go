package hashiraft_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/hashiraft"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/kv"
)

func randomLog(r *rand.Rand) (log raft.Log) {
	switch key := fmt.Sprint(r.IntN(8)); r.IntN(10) {
	case 0: // no data at all
	case 1, 2:
		log.Data = []byte(key)
	default:
		log.Data, log.Extensions = fmt.Appendf(nil, "%s=%d", key, r.Int()), bytes.Repeat([]byte{'x'}, r.IntN(3)*100)
	}
	return log
}

// The same FSM gets the same logs from hashicorp/raft and, after an import, from CopyCat, whose nodes take
// snapshots and restart. Responses, indexes and states must be equal.
func TestModel(t *testing.T) {
	t.Parallel()
	ctx, cluster := t.Context(), copycattest.StartCluster(t, 3, func(cfg *copycat.Config) { cfg.SnapshotEntries = 25 })
	modelrig.Seeds(t, func(t *testing.T, seed uint64) {
		r, id, model := rand.New(rand.NewPCG(seed, 0)), copycat.NamedID(t.Name()), newLedger()
		wrap := func(l *ledger) raft.FSM { return []raft.FSM{l, batchingLedger{l}}[seed%2] }
		old := startOld(t, wrap(model))
		for range 1 + r.IntN(30) {
			modelrig.Is(t, old.ApplyLog(randomLog(r), 0).Error(), nil)
		}
		modelrig.Is(t, old.Snapshot().Error(), nil)
		modelrig.Is(t, hashiraft.Import(ctx, cluster.Nodes[r.IntN(3)], id, old.snapshots, old.logs), nil)

		var copies [3]*ledger
		var groups [3]*hashiraft.Group
		open := func(i int) {
			copies[i] = newLedger()
			groups[i] = modelrig.Must(hashiraft.Open(ctx, cluster.Nodes[i], id, wrap(copies[i]), hashiraft.RequireImport()))(t)
		}
		for i := range groups {
			open(i)
		}
		for range 80 {
			i, log := r.IntN(3), randomLog(r)
			if r.IntN(20) == 0 {
				modelrig.Is(t, groups[i].Close(ctx), nil)
				open(i)
			}
			modelrig.Is(t, groups[i].Barrier(time.Minute).Error(), nil)
			modelrig.Equal(t, copies[i].values(), model.values())
			modelrig.Equal(t, groups[i].AppliedIndex(), old.AppliedIndex())
			want, got := old.ApplyLog(log, 0), groups[i].ApplyLog(log, time.Minute)
			modelrig.Is(t, errors.Join(want.Error(), got.Error()), nil)
			modelrig.Equal(t, got.Response(), want.Response())
			modelrig.Equal(t, got.Index(), want.Index())
		}
		for _, g := range groups {
			modelrig.Is(t, g.Close(ctx), nil)
		}
	})
}

func TestConcurrentCallersGetTheirOwnResponses(t *testing.T) {
	ctx, cluster := modelrig.Start(t, 1)
	g := modelrig.Must(hashiraft.Open(ctx, cluster.Nodes[0], copycat.NamedID("s"), batchingLedger{newLedger()}))(t)
	responses := make([]any, 500)
	var callers sync.WaitGroup
	for i := range responses {
		callers.Go(func() { responses[i] = g.Apply(fmt.Appendf(nil, "%d=%s", i, strings.Repeat("x", i)), 0).Response() })
	}
	callers.Wait()
	for i, response := range responses {
		modelrig.Equal[any](t, response, i)
	}
}

func TestImportNeverLosesState(t *testing.T) {
	ctx, cluster := modelrig.Start(t, 2)
	importer, other, id, model := cluster.Nodes[0], cluster.Nodes[1], copycat.NamedID("s"), newLedger()
	old := startOld(t, model)
	importing := func() error { return hashiraft.Import(ctx, importer, id, old.snapshots, old.logs) }
	modelrig.Is(t, importing(), hashiraft.ErrNoSnapshot)
	modelrig.Is(t, errors.Join(old.Apply([]byte("a=1"), 0).Error(), old.Snapshot().Error(), old.Apply([]byte("b=2"), 0).Error()), nil)
	modelrig.Is(t, importing(), hashiraft.ErrStaleSnapshot)
	modelrig.Is(t, errors.Join(old.Snapshot().Error(), old.Barrier(0).Error()), nil)

	for state, want := range map[io.Reader]error{
		strings.NewReader("123"): copycat.ErrConfig, strings.NewReader("12345"): copycat.ErrConfig, iotest.ErrReader(io.ErrClosedPipe): io.ErrClosedPipe,
	} {
		modelrig.Is(t, hashiraft.ImportSnapshot(ctx, importer, id, &raft.SnapshotMeta{Index: 1, Size: 4}, state), want)
	}

	// An empty node comes first.
	modelrig.Is(t, modelrig.Must(hashiraft.Open(ctx, other, id, newLedger()))(t).Close(ctx), nil)
	modelrig.Is(t, importing(), copycat.ErrExists)
	modelrig.Is(t, modelrig.Err(hashiraft.Open(ctx, importer, id, newLedger(), hashiraft.RequireImport())), hashiraft.ErrNotImported)
	modelrig.Is(t, importer.DeleteDataStructure(ctx, id), nil)
	modelrig.Eventually(t, func() bool { status, here := other.DataStructureStatus(id); return !here || status.Deleted })

	fsm := newLedger()
	brief, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
	defer cancel()
	modelrig.Is(t, modelrig.Err(hashiraft.Open(brief, other, id, fsm, hashiraft.RequireImport())), context.DeadlineExceeded)
	opened := modelrig.Go(func() (*hashiraft.Group, error) {
		return hashiraft.Open(ctx, other, id, fsm, hashiraft.RequireImport())
	})
	modelrig.Is(t, importing(), nil)
	last := modelrig.Must(opened())(t).Apply([]byte("c=3"), 0)
	modelrig.Equal(t, fsm.values(), map[string]string{"a": "1", "b": "2", "c": "3"})

	var backup bytes.Buffer
	modelrig.Must(copycat.Backup(ctx, other, &backup, copycat.BackupOptions{}))(t)
	modelrig.Must(copycat.RestoreStructure(ctx, other, &backup, copycat.NamedID("copy"), copycat.RestoreOptions{}))(t)
	restored := newLedger()
	g := modelrig.Must(hashiraft.Open(ctx, other, copycat.NamedID("copy"), restored, hashiraft.RequireImport()))(t)
	modelrig.Equal(t, restored.values(), fsm.values())
	modelrig.Equal(t, g.AppliedIndex(), last.Index())
}

// faultyLedger persists itself by a given function.
type faultyLedger struct {
	*ledger
	persist func(raft.SnapshotSink) error
}

func (l faultyLedger) Snapshot() (raft.FSMSnapshot, error)  { return l, nil }
func (l faultyLedger) Persist(sink raft.SnapshotSink) error { return l.persist(sink) }
func (faultyLedger) Release()                               {}

func TestOpenReportsWhatWouldStallIt(t *testing.T) {
	ctx, cluster := modelrig.Start(t, 1)
	open := func(name string, fsm raft.FSM) error {
		return modelrig.Err(hashiraft.Open(ctx, cluster.Nodes[0], copycat.NamedID(name), fsm))
	}
	m := modelrig.Must(kv.Open[int](ctx, cluster.Nodes[0], "map"))(t)
	modelrig.Is(t, open("map", newLedger()), hashiraft.ErrWrongKind)
	modelrig.Is(t, m.Close(ctx), nil)
	modelrig.Is(t, open("nil", nil), copycat.ErrConfig)
	modelrig.Is(t, open("existing", newLedger()), nil)
	modelrig.Is(t, open("existing", faultyLedger{newLedger(), raft.SnapshotSink.Cancel}), nil) // its snapshot is not needed
	modelrig.Is(t, open("failing", faultyLedger{newLedger(), func(raft.SnapshotSink) error { return io.ErrShortWrite }}), io.ErrShortWrite)
	modelrig.Equal(t, strings.Contains(open("canceling", faultyLedger{newLedger(), raft.SnapshotSink.Cancel}).Error(), "canceled the snapshot"), true)
	modelrig.Is(t, open("preloaded", faultyLedger{newLedger(), func(sink raft.SnapshotSink) error {
		return modelrig.Err(sink.Write(make([]byte, 33<<20)))
	}}), copycat.ErrBaseTooLarge)
}
