package hashiraft_test

import (
	"encoding/gob"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/copycat-replication/copycat/internal/testing/modelrig"
)

// ledger is an FSM that knows nothing of CopyCat. The command KEY=TEXT appends to a value, and KEY deletes it.
// Like many real ones, it skips logs whose index or term is not new.
type ledger struct {
	mu    sync.Mutex
	state ledgerState
}

type ledgerState struct {
	Values      map[string]string
	Index, Term uint64
}

func newLedger() *ledger { return &ledger{state: ledgerState{Values: map[string]string{}}} }

func (l *ledger) Apply(log *raft.Log) any {
	l.mu.Lock()
	defer l.mu.Unlock()
	if log.Type != raft.LogCommand || log.Index <= l.state.Index || log.Term < l.state.Term || log.AppendedAt.IsZero() {
		return nil
	}
	l.state.Index, l.state.Term = log.Index, log.Term
	key, text, appends := strings.Cut(string(log.Data), "=")
	if _, found := l.state.Values[key]; !appends && !found {
		return fmt.Errorf("no key %q", key)
	} else if !appends {
		delete(l.state.Values, key)
		return nil
	}
	l.state.Values[key] += text + string(log.Extensions)
	return len(l.state.Values[key])
}

func (l *ledger) values() map[string]string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.state.Values)
}

func (l *ledger) Snapshot() (raft.FSMSnapshot, error) {
	return ledgerState{l.values(), l.state.Index, l.state.Term}, nil
}

func (l *ledger) Restore(from io.ReadCloser) error {
	next := newLedger().state
	if err := gob.NewDecoder(from).Decode(&next); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.state = next
	return from.Close()
}

func (s ledgerState) Persist(sink raft.SnapshotSink) error {
	defer func() { _ = sink.Cancel() }() // does nothing after Close
	if err := gob.NewEncoder(sink).Encode(s); err != nil {
		return err
	}
	return sink.Close()
}

func (ledgerState) Release() {}

// batchingLedger takes logs only in batches.
type batchingLedger struct{ *ledger }

func (batchingLedger) Apply(*raft.Log) any { return "Apply was called" }

func (l batchingLedger) ApplyBatch(logs []*raft.Log) (responses []any) {
	if len(logs) > raft.DefaultConfig().MaxAppendEntries {
		return slices.Repeat([]any{"the batch is too long"}, len(logs))
	}
	for _, log := range logs {
		responses = append(responses, l.ledger.Apply(log))
	}
	return responses
}

// oldNode is a one-node hashicorp/raft cluster with snapshot files.
type oldNode struct {
	*raft.Raft
	logs      *raft.InmemStore
	snapshots *raft.FileSnapshotStore
}

func startOld(t *testing.T, fsm raft.FSM) oldNode {
	old := oldNode{logs: raft.NewInmemStore(), snapshots: modelrig.Must(raft.NewFileSnapshotStore(t.TempDir(), 2, io.Discard))(t)}
	var err error
	old.Raft, err = bootstrap(fsm, old.logs, old.snapshots)
	modelrig.Is(t, err, nil)
	t.Cleanup(func() { modelrig.Is(t, old.Shutdown().Error(), nil) })
	return old
}
