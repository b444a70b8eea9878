package hosttest_test

import (
	"io"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/internal/raftcodec"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// pausingCounter counts changes, and pauses in each Apply.
type pausingCounter struct {
	pause   time.Duration
	applied atomic.Int64
}

func (m *pausingCounter) Apply(_ uint64, changes [][]byte) []any {
	time.Sleep(m.pause) // virtual time
	m.applied.Add(int64(len(changes)))
	return nil
}

func (*pausingCounter) Capture() (func(io.Writer) error, error) {
	return func(io.Writer) error { return nil }, nil
}

func (*pausingCounter) Restore(io.Reader) error { return nil }

// noticeCounter counts the appends without entries.
type noticeCounter struct {
	raftgroup.Network
	notices *atomic.Int64
}

func (n noticeCounter) Send(to id.Node, m raftgroup.Message) error {
	if payload := m.Bytes(); payload[0] == wire.KindRaft {
		if rm, err := raftcodec.Decode(payload[1:]); err == nil && rm.GetType() == raftpb.MsgApp && len(rm.GetEntries()) == 0 {
			n.notices.Add(1)
		}
	}
	return n.Network.Send(to, m)
}

const noticeTrip = 2 * time.Millisecond // one way

// noticeCluster has a caller on the leader, and a subscriber on a follower.
type noticeCluster struct {
	leader   *raftgroup.Subscription
	follower pausingCounter
	notices  atomic.Int64
}

func newNoticeCluster(t *testing.T, leadersApply time.Duration) *noticeCluster {
	t.Helper()
	c, n := rig.New(t, 3, 1), new(noticeCluster)
	for _, node := range c.Nodes {
		node.DataCenter = "one" // so that no commit hint replaces a notice
	}
	c.Tune = func(cfg *raftgroup.Config) { cfg.Network = noticeCounter{cfg.Network, &n.notices} }
	c.Net.KeepOrder()
	c.Net.SetDelay(func(_, _ id.Node) time.Duration { return noticeTrip })
	s := c.Born(rig.Structure(1), 3, raftgroup.Options{})
	var err error
	if n.leader, err = c.Nodes[0].Host.Subscribe(raftgroup.SubscriptionConfig{Structure: s, Machine: &pausingCounter{pause: leadersApply}}); err != nil {
		t.Fatal(err)
	}
	if _, err = c.Nodes[1].Host.Subscribe(raftgroup.SubscriptionConfig{Structure: s, Machine: &n.follower}); err != nil {
		t.Fatal(err)
	}
	n.propose(t)
	c.Wait(time.Minute, "the first change", func() bool { return n.follower.applied.Load() == 1 && leads(c.Nodes[0], s) })
	time.Sleep(time.Second) // virtual time, for the sessions
	n.follower.applied.Store(0)
	n.notices.Store(0)
	return n
}

func (n *noticeCluster) propose(t *testing.T) {
	t.Helper()
	if _, err := n.leader.ProposeAndWait(t.Context(), []byte("x")); err != nil {
		t.Error(err)
	}
}

// The scheduler may run the leader's step before the caller's next proposal, so some notices remain.
func TestNextAppendReplacesCommitNotices(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const changes, followers = 200, 2
		n := newNoticeCluster(t, time.Microsecond)
		for range changes {
			n.propose(t)
		}
		time.Sleep(noticeTrip + time.Microsecond)
		if got := n.follower.applied.Load(); got != changes {
			t.Errorf("one trip after the last caller returned, the follower has %d of %d changes", got, changes)
		}
		got, procs := n.notices.Load(), runtime.GOMAXPROCS(0)
		if replaced, holds := got < changes*followers, procs > 1; replaced != holds {
			t.Errorf("%d notices for %d changes, with GOMAXPROCS %d", got, changes, procs)
		}
	})
}

func TestSlowApplyDelaysFollowersByUnderAMillisecond(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNoticeCluster(t, time.Second)
		for want := int64(1); want <= 3; want++ {
			go n.propose(t)
			time.Sleep(3*noticeTrip + time.Millisecond)
			if got := n.follower.applied.Load(); got != want {
				t.Errorf("the follower has %d of %d changes", got, want)
			}
			time.Sleep(time.Second) // until the caller returns
		}
	})
}
