package hashiraft_test

import (
	"bytes"
	"encoding/binary"
	"encoding/gob"
	"errors"
	"io"
	"log/slog"
	"maps"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/hashiraft"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
)

func TestPreloadedFSMLosesNoWrite(t *testing.T) {
	ctx, cluster := modelrig.Start(t, 2)
	id, creator, want := copycat.NamedID("s"), newLedger(), map[string]string{"a": "0", "b": "0"}
	creator.state = ledgerState{maps.Clone(want), 5_000_000_000, 70}
	for range 2 { // the second time, it is preloaded from the first incarnation
		g := modelrig.Must(hashiraft.Open(ctx, cluster.Nodes[0], id, creator))(t)
		modelrig.Equal(t, g.AppliedIndex(), 0)
		want["a"] += "1"
		applied := g.Apply([]byte("a=1"), 0)
		modelrig.Equal[any](t, applied.Response(), len(want["a"]))

		other := newLedger()
		joined := modelrig.Must(hashiraft.Open(ctx, cluster.Nodes[1], id, other))(t)
		modelrig.Equal(t, other.values(), want)
		modelrig.Equal(t, joined.AppliedIndex(), applied.Index())
		modelrig.Is(t, modelrig.Err(hashiraft.Open(ctx, cluster.Nodes[0], id, newLedger(), hashiraft.RequireImport())), hashiraft.ErrNotImported)
		modelrig.Is(t, errors.Join(g.Close(ctx), joined.Close(ctx), cluster.Nodes[0].DeleteDataStructure(ctx, id)), nil)
		modelrig.Eventually(t, func() bool { status, here := cluster.Nodes[1].DataStructureStatus(id); return !here || status.Deleted })
		modelrig.Is(t, cluster.Nodes[0].CreateDataStructure(ctx, id), nil)
	}
}

// tally counts commands. As with protobuf, its empty state decodes as a nil map, so that Apply then panics.
// It also panics on the command "panic".
type tally struct {
	counts   map[string]int
	restores int
	logger   *slog.Logger // hides that it is empty
	// snapshot, if set, replaces the usual one while counts is empty.
	snapshot func() (raft.FSMSnapshot, error)
}

func newTally() *tally { return &tally{counts: map[string]int{}} }

func (f *tally) Apply(log *raft.Log) any {
	if string(log.Data) == "panic" {
		panic("poison")
	}
	f.counts[string(log.Data)]++
	return f.counts[string(log.Data)]
}

func (f *tally) Snapshot() (raft.FSMSnapshot, error) {
	if f.snapshot != nil && len(f.counts) == 0 {
		return f.snapshot()
	}
	return tallySnapshot(maps.Clone(f.counts)), nil
}

func (f *tally) Restore(from io.ReadCloser) error {
	var counts map[string]int
	err := gob.NewDecoder(from).Decode(&counts)
	if f.restores++; len(counts) == 0 {
		counts = nil
	}
	f.counts = counts
	return err
}

type tallySnapshot map[string]int

func (s tallySnapshot) Persist(sink raft.SnapshotSink) error { return gob.NewEncoder(sink).Encode(s) }
func (tallySnapshot) Release()                               {}

type bytesSnapshot []byte

func (s bytesSnapshot) Persist(sink raft.SnapshotSink) error { return modelrig.Err(sink.Write(s)) }
func (bytesSnapshot) Release()                               {}

// shyTally has no snapshot of its empty state.
type shyTally struct{ *tally }

func (f shyTally) Snapshot() (raft.FSMSnapshot, error) {
	if len(f.counts) == 0 {
		panic("nothing to snapshot")
	}
	return f.tally.Snapshot()
}

func TestEmptyFSMIsNotRestored(t *testing.T) {
	ctx, cluster := modelrig.Start(t, 2)
	for name, c := range map[string]struct {
		adapt   func(*tally) raft.FSM
		fromOne bool
	}{
		"empty":               {func(f *tally) raft.FSM { return f }, true},
		"empty snapshot":      {func(f *tally) raft.FSM { f.logger = slog.Default(); return f }, true},
		"snapshot that fails": {func(f *tally) raft.FSM { return shyTally{f} }, true},
		"equal bytes": {func(f *tally) raft.FSM {
			f.snapshot = func() (raft.FSMSnapshot, error) { return bytesSnapshot("null"), nil }
			return f
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			for i := range 3 { // the creator, another node, and the creator's node again
				fsm := newTally()
				g := modelrig.Must(hashiraft.Open(ctx, cluster.Nodes[i%2], copycat.NamedID(name), c.adapt(fsm)))(t)
				applied := g.Apply([]byte("a"), 0)
				modelrig.Is(t, errors.Join(applied.Error(), g.Close(ctx)), nil)
				modelrig.Equal[any](t, applied.Response(), i+1)
				modelrig.Equal(t, applied.Index() == uint64(i+1), c.fromOne)
				modelrig.Equal(t, fsm.restores, 0)
			}
		})
	}
}

func TestUsedFSMIsResetBeforeTheReplay(t *testing.T) {
	ctx, cluster := modelrig.Start(t, 1)
	id, fsm := copycat.NamedID("s"), newLedger()
	g := modelrig.Must(hashiraft.Open(ctx, cluster.Nodes[0], id, fsm))(t)
	modelrig.Is(t, errors.Join(g.Apply([]byte("a=1"), 0).Error(), g.Close(ctx)), nil)
	fsm.state.Values["stray"] = "x"
	modelrig.Must(hashiraft.Open(ctx, cluster.Nodes[0], id, fsm))(t)
	modelrig.Equal(t, fsm.values(), map[string]string{"a": "1"})
}

// releasedCreator writes the base as 1ee76937 did.
type releasedCreator struct{ state tallySnapshot }

func (releasedCreator) Apply(uint64, [][]byte) []any { return nil }
func (releasedCreator) Restore(io.Reader) error      { return errors.ErrUnsupported }

func (c releasedCreator) Capture() (func(io.Writer) error, error) {
	base := bytes.NewBufferString("\x89CCFSM\n\x01")
	err := errors.Join(binary.Write(base, binary.LittleEndian, [3]uint64{0, 1, 0}), gob.NewEncoder(base).Encode(c.state))
	return func(w io.Writer) error { return modelrig.Err(base.WriteTo(w)) }, err
}

func TestReleasedBaseIsAlwaysRestored(t *testing.T) {
	ctx, cluster := modelrig.Start(t, 1)
	id, fsm := copycat.NamedID("s"), newTally()
	fsm.counts["a"] = 7
	sub := modelrig.Must(cluster.Nodes[0].Subscribe(id, releasedCreator{tallySnapshot{"a": 7}}))(t)
	modelrig.Is(t, errors.Join(sub.ReadBarrier(ctx), sub.Unsubscribe(ctx)), nil)

	applied := modelrig.Must(hashiraft.Open(ctx, cluster.Nodes[0], id, fsm))(t).Apply([]byte("a"), 0)
	modelrig.Equal[any](t, applied.Response(), 8)
	modelrig.Equal(t, applied.Index(), 1)
	modelrig.Equal(t, fsm.restores, 1)
}

func TestDoneTellsThatTheFSMHasStopped(t *testing.T) {
	ctx, cluster := modelrig.Start(t, 2)
	open := func(node int, name string) *hashiraft.Group {
		g := modelrig.Must(hashiraft.Open(ctx, cluster.Nodes[node], copycat.NamedID(name), newTally()))(t)
		modelrig.Is(t, g.Err(), nil)
		return g
	}
	stopped := func(g *hashiraft.Group, want error) {
		t.Helper()
		select {
		case <-g.Done():
		case <-ctx.Done():
		}
		modelrig.Is(t, g.Err(), want)
	}
	writer, reader := open(0, "s"), open(1, "s")
	early := reader.Done()
	modelrig.Is(t, writer.Apply([]byte("panic"), 0).Error(), copycat.ErrStateMachine)
	modelrig.Is(t, writer.Err(), copycat.ErrStateMachine)
	stopped(writer, copycat.ErrStateMachine)
	stopped(reader, copycat.ErrStateMachine) // which has made no call
	<-early
	if text := reader.Err().Error(); !strings.Contains(text, "poison") || !strings.Contains(text, "(*tally).Apply") {
		t.Errorf("the error lacks the panic or its stack: %s", text)
	}

	closed, deleted, shut := open(0, "closed"), open(0, "deleted"), open(0, "shut")
	modelrig.Is(t, errors.Join(closed.Close(ctx), cluster.Nodes[0].DeleteDataStructure(ctx, copycat.NamedID("deleted"))), nil)
	stopped(closed, copycat.ErrClosed)
	stopped(deleted, copycat.ErrDeleted)
	cluster.Nodes[0].Shutdown()
	stopped(shut, copycat.ErrClosed)
}

func TestRefusedFirstSnapshotSaysWhatToDo(t *testing.T) {
	simulate(t, 1, func(t *testing.T, s *servers) {
		fsm := newTally()
		fsm.logger, fsm.snapshot = slog.Default(), func() (raft.FSMSnapshot, error) { return nil, raft.ErrNothingNewToSnapshot }
		_, err := hashiraft.Open(s.ctx, s.Node(0), jobs, fsm)
		modelrig.Is(t, err, raft.ErrNothingNewToSnapshot)
		modelrig.Equal(t, strings.Contains(err.Error(), "make Snapshot and Persist succeed before any log"), true)
	})
}
