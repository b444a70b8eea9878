package hosttest_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/wal"
)

// afterEarlyQuiescence runs a test on many groups that have just quiesced after a write.
func afterEarlyQuiescence(t *testing.T, tune func(*raftgroup.Config), test func(*testing.T, *manyGroups)) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newManyGroups(t, enoughGroups, func(cfg *raftgroup.Config) {
			cfg.ReclaimBytes = 0 // the default, which the rig turns off
			if tune != nil {
				tune(cfg)
			}
		})
		m.writeSparsely(1)
		m.writeAll(time.Second)
		time.Sleep(400 * time.Millisecond)
		m.wantAllQuiet("before the fault")
		test(t, m)
	})
}

func (m *manyGroups) cut(a, b *rig.Node) {
	m.Net.Cut(a.ID, b.ID)
	m.Net.Cut(b.ID, a.ID)
}

// slowDown gives the links of one node a latency, and leaves the others as they are.
func (m *manyGroups) slowDown(n *rig.Node, latency time.Duration) {
	m.Net.SetDelay(func(from, to id.Node) time.Duration {
		if from == n.ID || to == n.ID {
			return latency
		}
		return time.Millisecond
	})
}

// readers opens a state machine for every group on a node.
func (m *manyGroups) readers(t *testing.T, n *rig.Node) (readers []*pile) {
	for i := range m.journals {
		readers = append(readers, openPile(t, n, rig.Structure(uint64(i+1))))
	}
	return readers
}

// wantCurrentReads reads every group on a node, which must see all that the writers have seen.
func (m *manyGroups) wantCurrentReads(t *testing.T, n *rig.Node) {
	t.Helper()
	began := time.Now()
	for i, reader := range m.readers(t, n) {
		if err := m.read(reader, 3*time.Second); err != nil {
			t.Fatal(err)
		}
		if got, want := reader.size.Load(), len(strings.Join(m.journals[i].all(), "")); got < int64(want) {
			t.Fatalf("a read of group %d sees %d of %d bytes", i+1, got, want)
		}
	}
	t.Logf("read all in %v", time.Since(began))
}

func (m *manyGroups) read(p *pile, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(m.T.Context(), limit)
	defer cancel()
	return p.sub.ReadBarrier(ctx)
}

// awaitCommits waits until a node has applied so many commits in every group.
func (m *manyGroups) awaitCommits(n *rig.Node, commits int, limit time.Duration) {
	m.T.Helper()
	m.Wait(limit, "the node to catch up", func() bool {
		current := 0
		for _, st := range n.Host.Groups() {
			if st.Commits == uint64(commits) {
				current++
			}
		}
		return current == len(m.journals)
	})
}

// The writer's replica has missed a write, so only the other, quiesced follower can be elected.
func TestEarlyQuiescenceAndTwoPartitions(t *testing.T) {
	afterEarlyQuiescence(t, nil, func(t *testing.T, m *manyGroups) {
		m.cut(m.Nodes[0], m.Nodes[1])
		m.writeAll(time.Second)
		time.Sleep(5 * time.Second)
		m.cut(m.Nodes[0], m.Nodes[2])
		t.Log(m.writeAll(3 * time.Second))
	})
}

func TestEarlyQuiescenceAndAHungLeaderDisk(t *testing.T) {
	var disk *faultyLog
	wrapFirst := func(cfg *raftgroup.Config) {
		if cfg.Node == (id.Node{15: 1}) {
			disk = &faultyLog{Log: cfg.Log.(*wal.Log)}
			cfg.Log = disk
		}
	}
	afterEarlyQuiescence(t, wrapFirst, func(t *testing.T, m *manyGroups) {
		disk.hold(func(wal.Update) bool { return true })
		defer disk.release()
		for range 5 {
			time.Sleep(2 * time.Second)
			t.Log(m.writeAll(15 * time.Second))
		}
	})
}

func TestEarlyQuiescenceAndARollingRestart(t *testing.T) {
	afterEarlyQuiescence(t, nil, func(t *testing.T, m *manyGroups) {
		for _, n := range []*rig.Node{m.Nodes[0], m.Nodes[1], m.Nodes[0]} {
			n.Stop()
			t.Log(m.writeAll(3 * time.Second))
			n.Start()
			m.awaitCommits(n, m.journals[0].count(), 3*time.Second)
			time.Sleep(time.Second)
			m.writeAll(time.Second)
			time.Sleep(400 * time.Millisecond)
		}
	})
}

func TestEarlyQuiescenceAndADeadNode(t *testing.T) {
	afterEarlyQuiescence(t, nil, func(t *testing.T, m *manyGroups) {
		dead := m.Nodes[1]
		dead.Crash(1)
		m.writeAll(time.Second)
		m.Wait(40*time.Second, "quiescence without it", func() bool { all, q := quiet(m.Cluster); return q == all })
		dead.Start()
		m.awaitCommits(dead, m.journals[0].count(), 3*time.Second)
	})
}

// A node that returns behind the snapshots of quiesced groups serves current reads.
func TestEarlyQuiescenceAndAReturnBehindSnapshots(t *testing.T) {
	afterEarlyQuiescence(t, nil, func(t *testing.T, m *manyGroups) {
		away := m.Nodes[1]
		away.Crash(1)
		for range 3 {
			m.writeAll(time.Second)
			m.Nodes[0].Host.RequestSnapshots()
			time.Sleep(5 * time.Second)
		}
		away.Start()
		m.wantCurrentReads(t, away)
	})
}

// After a power failure, reads succeed at once and see every acknowledged write, also if the nodes start one by one.
func TestEarlyQuiescenceAndAPowerFailure(t *testing.T) {
	afterEarlyQuiescence(t, nil, func(t *testing.T, m *manyGroups) {
		term := newestTerm(m.Cluster, m.Nodes...)
		for _, n := range m.Nodes {
			n.Crash(1)
		}
		for _, n := range m.Nodes {
			n.Start()
			time.Sleep(300 * time.Millisecond)
		}
		m.wantCurrentReads(t, m.Nodes[1])
		time.Sleep(10 * time.Second)
		if now := newestTerm(m.Cluster, m.Nodes...); now > term+1 {
			t.Errorf("term %d is followed by term %d", term, now)
		}
	})
}

func TestEarlyQuiescenceAndReadsAtAnIsolatedLeader(t *testing.T) {
	afterEarlyQuiescence(t, nil, func(t *testing.T, m *manyGroups) {
		reader := openPile(t, m.Nodes[0], rig.Structure(1))
		time.Sleep(time.Second)
		m.writeAll(time.Second)
		time.Sleep(400 * time.Millisecond)
		m.wantFailover()
		if err := m.read(reader, 2*time.Second); err == nil {
			t.Error("the deposed leader served a read")
		}
	})
}

// Sparse writes and reads over links of unequal latency cause no election.
func TestEarlyQuiescenceAndRandomReads(t *testing.T) {
	afterEarlyQuiescence(t, nil, func(t *testing.T, m *manyGroups) {
		m.slowDown(m.Nodes[1], 40*time.Millisecond)
		readers := m.readers(t, m.Nodes[2])
		time.Sleep(time.Second)
		random := rand.New(rand.NewPCG(1, 2))
		m.messages.take()
		for range 500 {
			group := random.IntN(len(m.journals))
			m.journals[group].propose("a", 1)
			time.AfterFunc(time.Duration(random.IntN(400))*time.Millisecond, func() {
				if err := m.read(readers[group], time.Second); err != nil {
					t.Error(err)
				}
			})
			time.Sleep(23 * time.Millisecond)
		}
		time.Sleep(5 * time.Second)
		if sent := m.messages.take(); sent[raftpb.MsgPreVote] > 0 {
			t.Errorf("pre-votes without a fault: %v", sent)
		}
	})
}

// Followers adopt and trim snapshots on their own, which must not leave them waiting for a quiesced leader.
func TestEarlyQuiescenceAndSnapshots(t *testing.T) {
	afterEarlyQuiescence(t, nil, func(t *testing.T, m *manyGroups) {
		m.slowDown(m.Nodes[1], 40*time.Millisecond)
		m.messages.take()
		for range 3 {
			m.writeAll(time.Second)
			m.Nodes[0].Host.RequestSnapshots()
			time.Sleep(6 * time.Second)
		}
		m.wantAllQuiet("after the snapshots")
		if sent := m.messages.take(); sent[raftpb.MsgPreVote] > 0 {
			t.Errorf("pre-votes without a fault: %v", sent)
		}
	})
}

// The followers' disks fill before they have recorded the commit index, and have space again later.
func TestEarlyQuiescenceAndFullDisks(t *testing.T) {
	afterEarlyQuiescence(t, nil, func(t *testing.T, m *manyGroups) {
		for _, n := range m.Nodes[1:] {
			n.FS.SetCapacity(n.FS.Used())
		}
		time.Sleep(8 * time.Second)
		for _, n := range m.Nodes[1:] {
			n.FS.SetCapacity(1 << 40)
		}
		time.Sleep(8 * time.Second)
		m.writeAll(time.Second)
		m.awaitCommits(m.Nodes[1], m.journals[0].count(), time.Second)
		for _, j := range m.journals {
			if errs := j.errors(); slices.ContainsFunc(errs, func(err error) bool { return !errors.Is(err, wal.ErrDiskFull) }) {
				t.Fatalf("a subscriber was told: %v", errs)
			}
		}
	})
}
