//go:build system

package integration

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// changeCount is a state machine that counts its changes.
type changeCount struct{ changes uint64 }

func (m *changeCount) Apply(_ uint64, changes [][]byte) []any {
	m.changes += uint64(len(changes))
	return nil
}

func (m *changeCount) Capture() (func(io.Writer) error, error) {
	changes := m.changes
	return func(w io.Writer) error { return binary.Write(w, binary.LittleEndian, changes) }, nil
}

func (m *changeCount) Restore(r io.Reader) error {
	return binary.Read(r, binary.LittleEndian, &m.changes)
}

// longLogs is a cluster of three that takes no snapshots. Node 0 leads its structures.
type longLogs struct {
	*virtual.Cluster
	t    *testing.T
	subs []*copycat.Subscription
	busy *copycat.Subscription // its changes scatter those of the others over the WAL
}

func withLongLogs(t *testing.T, structures int, test func(*longLogs)) {
	t.Helper()
	keepLogs := func(_ int, cfg *copycat.Config) { cfg.SnapshotBytes, cfg.SnapshotEntries = 1<<30, 1<<20 }
	virtual.Run(t, virtual.Options{Nodes: 3, Configure: keepLogs}, func(t *testing.T, c *virtual.Cluster) {
		open := func(name string) *copycat.Subscription {
			return modelrig.Must(copycat.SubscribeWith(t.Context(), c.Node(0), copycat.NamedID(name), new(changeCount),
				copycat.WithAllocation(copycat.WithPreferredDataCenter("dc1"))))(t)
		}
		time.Sleep(5 * time.Second)
		l := &longLogs{Cluster: c, t: t, busy: open("busy")}
		for i := range structures {
			l.subs = append(l.subs, open(fmt.Sprint(i)))
		}
		time.Sleep(10 * time.Second)
		test(l)
	})
}

// fill gives each structure changes of a size, with a gap of other bytes after each round.
func (l *longLogs) fill(changes, size, gap int) {
	for range changes {
		for _, sub := range l.subs {
			modelrig.Must(sub.Propose(l.t.Context(), make([]byte, size)))(l.t)
		}
		if gap > 0 {
			modelrig.Must(l.busy.Propose(l.t.Context(), make([]byte, gap)))(l.t)
		}
	}
}

func (l *longLogs) status(node, structure int) copycat.StructureStatus {
	st, _ := l.Node(node).DataStructureStatus(copycat.NamedID(fmt.Sprint(structure)))
	return st
}

func (l *longLogs) start(node int) { modelrig.Is(l.t, l.Start(node), nil) }

// awaitCommits waits until a node has so many commits of each structure.
func (l *longLogs) awaitCommits(node, commits int, limit time.Duration) {
	l.t.Helper()
	began := time.Now()
	for i := range l.subs {
		for l.status(node, i).Commits < uint64(commits) {
			if time.Sleep(5 * time.Millisecond); time.Since(began) > limit {
				l.t.Fatalf("node %d has not caught up after %v", node, limit)
			}
		}
	}
	l.t.Logf("the catch-up took %v", time.Since(began))
}

// writeDuring writes to the first structure every 10 ms while an event lasts, and bounds the longest write.
func (l *longLogs) writeDuring(bound time.Duration, event func()) {
	l.t.Helper()
	ctx, stop := context.WithCancel(l.t.Context())
	defer stop()
	var writer sync.WaitGroup
	var longest time.Duration
	writer.Go(func() {
		for virtual.Sleep(ctx, 10*time.Millisecond) {
			began := time.Now()
			_, _ = l.subs[0].Propose(ctx, []byte{1})
			longest = max(longest, time.Since(began))
		}
	})
	event()
	stop()
	writer.Wait()
	if l.t.Logf("the longest write took %v", longest); longest > bound {
		l.t.Errorf("a write took %v, and the bound is %v", longest, bound)
	}
}

// A node returns, and its leaders read what it lacks from a cloud volume. The other two nodes are all that a write needs.
func TestCatchUpFromASlowDiskDelaysNoWrite(t *testing.T) {
	long.Only(t)
	for _, c := range []struct {
		name                           string
		structures, changes, size, gap int
		within                         time.Duration
		leastReads                     int
	}{
		{"large changes", 1, 800, 160 << 10, 0, 1500 * time.Millisecond, 125}, // a read takes up to 1 MiB
		{"small scattered changes", 1, 12000, 100, 17 << 10, 2200 * time.Millisecond, 500},
		{"many structures", 48, 16, 160 << 10, 0, 1700 * time.Millisecond, 500},
	} {
		t.Run(c.name, func(t *testing.T) {
			withLongLogs(t, c.structures, func(l *longLogs) {
				l.Kill(2)
				l.fill(c.changes, c.size, c.gap)
				volume := virtual.CloudVolume()
				l.SlowReads(0, volume)
				l.writeDuring(50*time.Millisecond, func() {
					l.start(2)
					l.awaitCommits(2, c.changes, c.within)
				})
				if reads := volume.Reads.Load(); int(reads) < c.leastReads {
					l.t.Errorf("the leader has made only %d reads", reads)
				}
			})
		})
	}
}

// One node is 300 MiB behind when the other one restarts. Writes wait only for the few changes that the second one misses.
func TestRestartBesideALongCatchUp(t *testing.T) {
	long.Only(t)
	for far := 1; far <= 2; far++ {
		withLongLogs(t, 1, func(l *longLogs) {
			l.Kill(far)
			l.fill(150, 2<<20, 0)
			l.SlowReads(0, virtual.CloudVolume())
			l.writeDuring(500*time.Millisecond, func() {
				l.start(far)
				time.Sleep(300 * time.Millisecond)
				l.Kill(3 - far)
				var writers sync.WaitGroup
				for range 8 {
					writers.Go(func() { _, _ = l.subs[0].Propose(l.t.Context(), make([]byte, 1<<20)) })
				}
				time.Sleep(100 * time.Millisecond)
				l.start(3 - far)
				time.Sleep(3 * time.Second)
				writers.Wait()
			})
		})
	}
}

// A node still replays scattered changes from a cloud volume when the next one goes down. It acknowledges meanwhile.
func TestReplayFromASlowDiskKeepsTheQuorum(t *testing.T) {
	long.Only(t)
	const changes = 12000
	withLongLogs(t, 1, func(l *longLogs) {
		l.fill(changes, 100, 17<<10)
		l.Stop(2)
		l.SlowReads(2, virtual.CloudVolume())
		l.start(2)
		term := l.status(0, 0).Term
		l.writeDuring(200*time.Millisecond, func() {
			l.Kill(1)
			l.awaitCommits(2, changes, 10*time.Second)
		})
		modelrig.Equal(l.t, l.status(0, 0).Term, term)
	})
}
