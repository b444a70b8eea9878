//go:build system

package integration

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/mirror"
	"github.com/copycat-replication/copycat/internal/sys/iolock"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/structures/value"
)

// stalling counts its restores, and applies nothing while its lock is held.
type stalling struct {
	copycat.StateMachine
	iolock.Mutex
	restores int
}

func (m *stalling) Restore(io.Reader) error { m.restores++; return nil }
func (m *stalling) ApplyCommit(copycat.Commit, [][]byte) []any {
	m.Lock()
	defer m.Unlock()
	return nil
}
func (*stalling) OnSession(copycat.Commit, copycat.SessionChange) {}
func (*stalling) OnEpoch(copycat.Commit)                          {}
func (*stalling) OnTimer(copycat.Commit)                          {}
func (*stalling) NextDeadline() time.Time                         { return time.Time{} }

func TestSlowCopyStartsOverAfterCompaction(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, func(t *testing.T) {
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		cfg := testConfig(t, "dc1")
		cfg.SnapshotEntries = 50
		cc := start(t, cfg)
		ctx, target := simulationOf(t).operator(t.Context(), cc)
		counter, err := value.OpenCounter(ctx, cc, "n")
		check(err)
		m, node := new(stalling), &mirror.Node{Dir: target, Name: "n", ID: *copycat.NamedID("n"), Timeout: time.Minute}
		sub, err := node.Open(ctx, "n", m, nil)
		check(err)
		defer func() { check(sub.Unsubscribe(context.Background())) }()
		m.Lock()
		for range 3000 { // the log keeps 1,024 entries before its snapshot
			_, err := counter.Add(ctx, 1)
			check(err)
		}
		awaitNamed(t, cc, "n", "a snapshot that compacts the log", func(s copycat.StructureStatus) bool { return s.Snapshot > 2900 })
		m.Unlock()
		check(sub.Read(ctx, copycat.Linearizable))
		if m.restores < 2 || sub.Position().Compare(counter.Position()) < 0 {
			t.Errorf("%d restores, at %v instead of %v", m.restores, sub.Position(), counter.Position())
		}
	})
}
