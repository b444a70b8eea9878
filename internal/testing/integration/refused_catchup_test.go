//go:build system

package integration

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// writeOnly keeps no state, so its snapshots are refused.
type writeOnly struct{}

func (writeOnly) Apply(uint64, [][]byte) []any { return nil }
func (writeOnly) Restore(io.Reader) error      { return nil }

func (writeOnly) Capture() (func(io.Writer) error, error) {
	return func(io.Writer) error { return nil }, nil
}

// gapless counts numbered changes up to the first one that is missing.
type gapless struct{ count atomic.Uint64 }

func (m *gapless) Apply(_ uint64, changes [][]byte) []any {
	for _, change := range changes {
		number := binary.LittleEndian.Uint64(change)
		m.count.CompareAndSwap(number, number+1)
	}
	return nil
}

func (m *gapless) Capture() (func(io.Writer) error, error) {
	count := m.count.Load()
	return func(w io.Writer) error { return binary.Write(w, binary.LittleEndian, count) }, nil
}

func (m *gapless) Restore(r io.Reader) error {
	var count uint64
	err := binary.Read(r, binary.LittleEndian, &count)
	m.count.Store(count)
	if errors.Is(err, io.EOF) { // there is no snapshot yet
		return nil
	}
	return err
}

// refusedLog is a structure whose only subscriber keeps no state. All disks are cloud volumes.
type refusedLog struct {
	*virtual.Cluster
	t      *testing.T
	id     *copycat.ID
	writer *copycat.Subscription
	acked  atomic.Uint64
}

// The nodes of a refusedLog.
const leading, writing, returning = 0, 1, 2

const missedChanges = 800

// write repeats the next change until it is acknowledged.
func (l *refusedLog) write(ctx context.Context, size int) {
	for ctx.Err() == nil {
		change := make([]byte, size)
		binary.LittleEndian.PutUint64(change, l.acked.Load())
		if _, err := l.writer.Propose(ctx, change); err == nil {
			l.acked.Add(1)
			return
		}
		virtual.Sleep(ctx, 10*time.Millisecond)
	}
}

// keepWriting writes every 10 ms until stop, which returns the time of the longest write.
func (l *refusedLog) keepWriting() (stop func() time.Duration) {
	ctx, cancel := context.WithCancel(l.t.Context())
	var writer sync.WaitGroup
	var longest time.Duration
	writer.Go(func() {
		for virtual.Sleep(ctx, 10*time.Millisecond) {
			began := time.Now()
			l.write(ctx, 8)
			longest = max(longest, time.Since(began))
		}
	})
	return func() time.Duration {
		cancel()
		writer.Wait()
		return longest
	}
}

func (l *refusedLog) status(node int) copycat.StructureStatus {
	st, _ := l.Node(node).DataStructureStatus(l.id)
	return st
}

func (l *refusedLog) await(what string, done func() bool) {
	l.t.Helper()
	for began := time.Now(); !done(); {
		if time.Sleep(5 * time.Millisecond); time.Since(began) > 30*time.Second {
			l.t.Fatalf("waited in vain for %s", what)
		}
	}
}

func (l *refusedLog) start(node int) {
	l.SlowReads(node, virtual.CloudVolume())
	modelrig.Is(l.t, l.Start(node), nil)
}

// awaitWholeCopy subscribes a real copy on a node, and waits until it has every acknowledged change.
func (l *refusedLog) awaitWholeCopy(node int) {
	l.t.Helper()
	m, acked := new(gapless), l.acked.Load()
	modelrig.Must(l.Node(node).Subscribe(l.id, m))(l.t)
	l.await("a whole copy", func() bool { return m.count.Load() >= acked })
}

// withRefusedLog calls test when the empty structure has three voters.
func withRefusedLog(t *testing.T, test func(*refusedLog)) {
	virtual.Run(t, virtual.Options{Nodes: 3}, func(t *testing.T, c *virtual.Cluster) {
		l := &refusedLog{Cluster: c, t: t, id: copycat.NamedID("orders")}
		time.Sleep(5 * time.Second)
		l.writer = modelrig.Must(copycat.SubscribeWith(t.Context(), c.Node(writing), l.id, writeOnly{},
			copycat.WithAllocation(copycat.WithPreferredDataCenter("dc1"))))(t)
		l.await("three voters", func() bool { return len(l.status(returning).Voters) == 3 && l.status(leading).Role == "leader" })
		test(l)
	})
}

// duringRefusedCatchUp calls test when the returning node has a small part of the 100 MiB that it has missed.
func duringRefusedCatchUp(t *testing.T, test func(*refusedLog)) {
	withRefusedLog(t, func(l *refusedLog) {
		t := l.t
		l.Kill(returning)
		for range missedChanges {
			l.write(t.Context(), 128<<10)
		}
		time.Sleep(3 * time.Second)
		l.SlowReads(leading, virtual.CloudVolume())
		l.SlowReads(writing, virtual.CloudVolume())
		l.start(returning)
		l.await("the first changes", func() bool { return l.status(returning).Commits > 0 })
		if has, snapshot := l.status(returning).Commits, l.status(leading).Snapshot; has > missedChanges/2 || snapshot > 0 {
			t.Fatalf("the returning node has %d changes, and the leader a snapshot of %d", has, snapshot)
		}
		test(l)
	})
}

// failReads makes a number of a node's next reads fail.
func (l *refusedLog) failReads(node int, reads int64) {
	var seen atomic.Int64
	l.SetDiskFault(node, func(op memfs.Op, _ string, _, _ int64) error {
		if op == memfs.OpRead && seen.Add(1) <= reads {
			return syscall.EIO
		}
		return nil
	})
}

// Writes wait only if they need the returning node, or a new leader.
func TestCatchUpOfARefusedLogSurvivesEvents(t *testing.T) {
	long.Only(t)
	for _, c := range []struct {
		name         string
		event        func(*refusedLog)
		longestWrite time.Duration
	}{
		{"nothing", func(*refusedLog) {}, 50 * time.Millisecond},
		{"the leader dies", func(l *refusedLog) { l.Kill(leading) }, 4 * time.Second},
		{"the leader shuts down", func(l *refusedLog) { l.Stop(leading) }, 4 * time.Second},
		{"the leader restarts", func(l *refusedLog) { l.Stop(leading); l.start(leading) }, 4 * time.Second},
		{"one read fails", func(l *refusedLog) { l.failReads(leading, 1) }, 50 * time.Millisecond},
		{"all reads fail", func(l *refusedLog) { l.failReads(leading, 1<<60) }, 4 * time.Second},
		{"the follower restarts", func(l *refusedLog) {
			time.Sleep(400 * time.Millisecond)
			l.Stop(returning)
			l.start(returning)
		}, 50 * time.Millisecond},
		{"a snapshot ends the refusal", func(l *refusedLog) {
			l.SlowReads(leading, &virtual.Volume{PerByte: 100 * time.Nanosecond})
			l.awaitWholeCopy(writing)
			l.await("the leader's snapshot", func() bool { return l.status(leading).Snapshot > 0 })
			if l.status(returning).Commits >= missedChanges {
				l.t.Error("the catch-up has ended before the snapshot")
			}
		}, 50 * time.Millisecond},
	} {
		t.Run(c.name, func(t *testing.T) {
			duringRefusedCatchUp(t, func(l *refusedLog) {
				stop := l.keepWriting()
				c.event(l)
				acked := l.acked.Load()
				l.await("the catch-up", func() bool { return l.status(returning).Commits > acked && l.acked.Load() > acked+1 })
				l.awaitWholeCopy(returning)
				l.await("a snapshot", func() bool { return l.status(returning).Snapshot > 0 && l.status(writing).Snapshot > 0 })
				longest := stop()
				if l.t.Logf("the longest write took %v", longest); longest > c.longestWrite {
					l.t.Errorf("a write took %v, and the bound is %v", longest, c.longestWrite)
				}
				l.awaitWholeCopy(writing)
			})
		})
	}
}

func TestPreferredVoterGetsTheLeadAfterItsReplay(t *testing.T) {
	long.Only(t)
	withRefusedLog(t, func(l *refusedLog) {
		for range 10_000 { // a replay reads only the small changes from the disk
			l.write(l.t.Context(), 64)
		}
		stored := l.acked.Load()
		l.Stop(leading)
		l.SlowReads(leading, &virtual.Volume{PerByte: 30 * time.Microsecond})
		modelrig.Is(l.t, l.Start(leading), nil)
		stop := l.keepWriting()
		if time.Sleep(35 * time.Second); l.status(leading).Commits >= stored {
			l.t.Error("the replay has ended too early")
		}
		l.SlowReads(leading, nil)
		time.Sleep(30 * time.Second) // the leader waits that long after the replay
		l.await("the preferred leader", func() bool { return l.status(leading).Role == "leader" })
		if longest := stop(); longest > 500*time.Millisecond {
			l.t.Errorf("a write took %v", longest)
		}
	})
}

func TestDeletionEndsTheCatchUpOfARefusedLog(t *testing.T) {
	long.Only(t)
	duringRefusedCatchUp(t, func(l *refusedLog) {
		modelrig.Is(l.t, l.Node(writing).DeleteDataStructure(l.t.Context(), l.id), nil)
		for node := range l.Len() {
			l.await("the replica's removal", func() bool {
				_, exists := l.Node(node).DataStructureStatus(l.id)
				return !exists
			})
		}
	})
}
