package hosttest_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

// TestFollowerWaitsOneRoundTrip: a change that is proposed at a follower is applied there after
// its way to the leader and back. It does not wait for the leader to hear from the follower.
func TestFollowerWaitsOneRoundTrip(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const way = 50 * time.Millisecond
		c, s, ls := ledgers(t, api.Options{})
		leader := settled(t, c, s, ls)
		c.Net.KeepOrder()
		c.Net.SetLatency(way)
		for i, l := range ls {
			if c.Nodes[i] == leader {
				continue
			}
			if took := averageWait(t, l); took >= 3*way {
				t.Errorf("node %d waited for %v, and a round trip takes %v", i+1, took, 2*way)
			}
		}
	})
}

// TestBarrierTakesOneRoundTrip: the same for a read barrier at a voter: its question is the
// confirmation that the leader needs. A group that rests goes on resting.
func TestBarrierTakesOneRoundTrip(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const way = 50 * time.Millisecond
		c, s, ls := ledgers(t, api.Options{})
		leader := settled(t, c, s, ls)
		c.Net.SetLatency(way)
		time.Sleep(time.Minute)
		for i, l := range ls {
			if c.Nodes[i] == leader {
				continue
			}
			const reads = 50
			begun := time.Now()
			for range reads {
				if err := l.sub.ReadBarrier(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			if took := time.Since(begun) / reads; took >= 3*way {
				t.Errorf("node %d waited for %v, and a round trip takes %v", i+1, took, 2*way)
			}
			g, _ := c.Nodes[i].Host.Group(s)
			if !g.Status().Quiet {
				t.Errorf("node %d: reads woke the group", i+1)
			}
		}
	})
}

// TestLearnerHearsOfCommitsFromItsNeighbour: the same for a learner, in a data center with a
// voter: it waits for one more message, from that voter. Its leader would need two more.
func TestLearnerHearsOfCommitsFromItsNeighbour(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const way = 50 * time.Millisecond
		c, s, ls := ledgers(t, api.Options{})
		leader := settled(t, c, s, ls)
		neighbour := c.Nodes[0]
		if neighbour == leader {
			neighbour = c.Nodes[1]
		}
		n := c.Add(neighbour.DataCenter)
		n.Start()
		l := newLedger(t).subscribe(n, s)
		settled(t, c, s, []*ledger{l})
		c.Net.KeepOrder()
		c.Net.SetLatency(way)
		if took := averageWait(t, l); took >= 5*way { // of which the rig keeps messages up to two
			t.Errorf("waited for %v, and three messages take %v", took, 3*way)
		}
	})
}

// settled waits until all have a change through, and the leader has looked after its group.
func settled(t *testing.T, c *rig.Cluster, s id.Structure, ls []*ledger) (leader *rig.Node) {
	t.Helper()
	for range 5 {
		for _, l := range ls {
			if _, err := l.sub.ProposeAndWait(t.Context(), []byte("hello")); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Second)
	}
	leader, _, ok := leadNode(c, s)
	if !ok {
		t.Fatal("nobody leads")
	}
	return leader
}

// averageWait is how long a change takes from its proposer back to it.
func averageWait(t *testing.T, l *ledger) time.Duration {
	t.Helper()
	const changes = 50
	begun := time.Now()
	for range changes {
		if _, err := l.sub.ProposeAndWait(t.Context(), []byte("one more")); err != nil {
			t.Fatal(err)
		}
	}
	return time.Since(begun) / changes
}

// TestStreamLostUnderLoad: the network loses all that a leader has on its way to a follower, and
// does not say so. When it works again, the follower catches up, though new changes are committed
// all the time.
func TestStreamLostUnderLoad(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFaultyLeader(t)
		propose := func(changes int) {
			for range changes {
				if _, err := f.l.sub.ProposeAndWait(t.Context(), []byte("one more")); err != nil {
					t.Fatal(err)
				}
			}
		}
		f.net.loses.Store(&f.others[0].ID)
		propose(600) // more than may be on their way
		f.net.loses.Store(nil)
		propose(2000)
		if behind := int64(f.status(f.leader).Applied) - int64(f.status(f.others[0]).Applied); behind > 500 {
			t.Errorf("%d entries behind", behind)
		}
	})
}

// TestLaterTermAndFullDisk: a leader hears in one step of a later term and that its disk is full.
// What only a follower's disk has then is not committed there.
func TestLaterTermAndFullDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFaultyLeader(t)
		f.net.loses.Store(&f.others[0].ID)
		to := f.status(f.leader)
		answer := forged(t, f.status(f.others[0]), to, &raftpb.Message{Type: raftpb.MsgAppResp.Enum(), Term: new(to.Term + 1)})
		f.logs[f.leader.ID].onWrite(func(done func(error)) {
			f.leader.Host.HandleMessage(f.others[0].ID, answer)
			done(wal.ErrDiskFull)
		})
		f.proposeOnOneDisk(t, f.others[1])
		if !f.status(f.leader).DiskFull {
			t.Error("the disk is not full")
		}
	})
}

// TestHintForThePredecessor: a node has lost its disk and gets a new replica, a learner, while the
// one before it still counts as a voter. What a leader says to that one is not for the new one.
func TestHintForThePredecessor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFaultyLeader(t)
		lost, slow := f.others[0], f.logs[f.others[1].ID]
		lost.Crash(1)
		lost.FS, lost.Cold = memfs.New(), wal.NewMemCold()
		lost.Start()
		if err := lost.Host.Join(f.s, f.leader.ID); err != nil {
			t.Fatal(err)
		}
		f.Wait(time.Minute, "the new replica", func() bool { return len(f.status(f.leader).Learners) == 1 })
		time.Sleep(20 * time.Millisecond)
		slow.onWrite(func(func(error)) {}) // never ends
		f.proposeOnOneDisk(t, lost)
	})
}

// faultyLeader is a group whose leader has a network that loses messages, and disks with faults.
type faultyLeader struct {
	*rig.Cluster
	s      id.Structure
	leader *rig.Node
	others []*rig.Node
	l      *ledger // at the leader
	net    *lossyNet
	logs   map[id.Node]*hookedLog
}

func newFaultyLeader(t *testing.T) *faultyLeader {
	t.Helper()
	f := &faultyLeader{Cluster: rig.New(t, 3, 1), s: rig.Structure(7), logs: make(map[id.Node]*hookedLog)}
	nets := make(map[id.Node]*lossyNet)
	f.Tune = func(cfg *raftgroup.Config) {
		nets[cfg.Node], f.logs[cfg.Node] = &lossyNet{Network: cfg.Network}, &hookedLog{LogStore: cfg.Log}
		cfg.Network, cfg.Log = nets[cfg.Node], f.logs[cfg.Node]
	}
	f.Born(f.s, 3, api.Options{})
	f.leader = settled(t, f.Cluster, f.s, []*ledger{newLedger(t).subscribe(f.Nodes[0], f.s)})
	f.others = slices.DeleteFunc(slices.Clone(f.Nodes), func(n *rig.Node) bool { return n == f.leader })
	f.l, f.net = newLedger(t).subscribe(f.leader, f.s), nets[f.leader.ID]
	if _, err := f.l.sub.ProposeAndWait(t.Context(), []byte("hello")); err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Second) // statuses show it
	return f
}

func (f *faultyLeader) status(n *rig.Node) api.GroupStatus {
	g, _ := n.Host.Group(f.s)
	return g.Status()
}

// proposeOnOneDisk proposes what no majority gets onto its disks, and sees whether a replica
// takes it for committed.
func (f *faultyLeader) proposeOnOneDisk(t *testing.T, at *rig.Node) {
	t.Helper()
	before := f.status(f.leader).Applied
	if err := f.l.sub.Send(t.Context(), []byte("on one disk")); err != nil {
		t.Fatal(err)
	}
	time.Sleep(250 * time.Millisecond)
	if got := f.status(at).Applied; got > before {
		t.Errorf("entry %d is applied, and only %d are committed", got, before)
	}
}

// hookedLog is a log store with a hook in place of its writes.
type hookedLog struct {
	api.LogStore
	hook atomic.Pointer[func(done func(error))]
}

func (l *hookedLog) onWrite(f func(done func(error))) { l.hook.Store(&f) }

func (l *hookedLog) Submit(updates []wal.Update, done func(error)) {
	if f := l.hook.Load(); f != nil {
		(*f)(done)
		return
	}
	l.LogStore.Submit(updates, done)
}

// lossyNet loses messages without a word, and all that go to one node.
type lossyNet struct {
	api.Network
	loses atomic.Pointer[id.Node]
}

func (n *lossyNet) Send(to id.Node, m api.Message) error {
	if lost := n.loses.Load(); lost == nil || *lost != to {
		_ = n.Network.Send(to, m)
	}
	return nil
}
