package hosttest_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/raftcodec"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// enoughGroups is a little more than the number from which groups quiesce early.
const enoughGroups = 70

// writeSparsely writes to every group, two seconds apart, and returns the heartbeats per write.
func (m *manyGroups) writeSparsely(rounds int) float64 {
	m.T.Helper()
	time.Sleep(2 * time.Second)
	m.messages.take()
	for range rounds {
		m.writeAll(20 * time.Millisecond) // less than a tick
		time.Sleep(2 * time.Second)
	}
	sent := m.messages.take()
	m.T.Logf("%d writes: %v", rounds*len(m.journals), sent)
	if sent[raftpb.MsgPreVote] > 0 {
		m.T.Errorf("%d pre-votes without a fault", sent[raftpb.MsgPreVote])
	}
	return float64(sent[raftpb.MsgHeartbeat]) / float64(rounds*len(m.journals))
}

func (m *manyGroups) wantAllQuiet(when string) {
	m.T.Helper()
	if all, q := quiet(m.Cluster); q != all {
		m.T.Errorf("%s, %d of %d replicas are quiesced", when, q, all)
	}
}

func TestSparseWritesNeedFewHeartbeats(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newManyGroups(t, enoughGroups, nil)
		if beats := m.writeSparsely(6); beats > 4 {
			t.Errorf("%.1f heartbeats per write", beats)
		}
		m.wantFailover()
	})
}

func TestFewGroupsStayActiveBetweenWrites(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newManyGroups(t, 10, nil)
		m.writeSparsely(4)
		if _, q := quiet(m.Cluster); q > 0 {
			t.Errorf("%d replicas are quiesced two seconds after a write", q)
		}
	})
}

// manyFromOne makes a single group count as many, and leaves its clock as it is.
func manyFromOne(cfg *raftgroup.Config) { cfg.SlowClockThreshold = 8 }

func TestBusyGroupDoesNotQuiesceEarly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newManyGroups(t, 1, manyFromOne)
		for i := range 20 {
			m.writeAll(time.Second)
			time.Sleep(300 * time.Millisecond)
			if _, q := quiet(m.Cluster); q > 0 && i > 1 {
				t.Fatalf("%d replicas are quiesced after write %d", q, i)
			}
		}
		time.Sleep(time.Second)
		m.wantAllQuiet("a second after the last write")
	})
}

// Only entries that a replica knows as committed are defended against a conflicting history after a crash.
func TestEarlyQuiescenceRecordsTheCommit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newManyGroups(t, 1, manyFromOne)
		awaitQuiet(m.Cluster)
		time.Sleep(time.Second)
		m.writeAll(time.Second)
		time.Sleep(400 * time.Millisecond)
		for range 110 {
			m.wantAllQuiet("while the commit is recorded")
			time.Sleep(10 * time.Millisecond)
		}
		for i, n := range m.Nodes {
			if st := n.Log.Groups()[0]; st.HardState.GetCommit() != st.LastIndex {
				t.Errorf("node %d has recorded commit %d of %d", i, st.HardState.GetCommit(), st.LastIndex)
			}
		}
	})
}

// interceptedNet gives each message to a function first, which reports whether it has taken the message.
type interceptedNet struct {
	api.Network
	take func(next api.Network, to id.Node, m api.Message) bool
}

func (n interceptedNet) Send(to id.Node, m api.Message) error {
	if n.take(n.Network, to, m) {
		return nil
	}
	return n.Network.Send(to, m)
}

// Offers and heartbeats are urgent, so they overtake commit notices on a busy link. Followers that woke for the
// late notice would hear no heartbeats, and elect another leader.
func TestLateCommitNoticeWakesNoFollower(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var delaying atomic.Bool
		delayNotices := func(next api.Network, to id.Node, m api.Message) bool {
			payload := m.Bytes()
			if !delaying.Load() || payload[0] != wire.KindRaft {
				return false
			}
			rm, err := raftcodec.Decode(payload[1:])
			if err != nil || rm.GetType() != raftpb.MsgApp || len(rm.GetEntries()) > 0 {
				return false
			}
			time.AfterFunc(1500*time.Millisecond, func() { _ = next.Send(to, m) })
			return true
		}
		m := newManyGroups(t, 1, func(cfg *raftgroup.Config) {
			manyFromOne(cfg)
			cfg.Network = interceptedNet{cfg.Network, delayNotices}
		})
		awaitQuiet(m.Cluster)
		time.Sleep(time.Second)
		delaying.Store(true)
		m.writeAll(time.Second)
		time.Sleep(1400 * time.Millisecond)
		m.wantAllQuiet("before the notices")
		time.Sleep(200 * time.Millisecond)
		m.wantAllQuiet("after the notices")
	})
}

// A member on an older build ignores early offers. Its group keeps its leader, and quiesces at the usual time.
func TestIgnoredEarlyOffer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var ignored atomic.Int32
		older := id.Node{15: 2}
		dropOffers := func(_ api.Network, to id.Node, m api.Message) bool {
			payload := m.Bytes()
			var q grouppb.Quiet
			if to != older || payload[0] != wire.KindQuiet || wire.Decode(payload[1:], &q) != nil {
				return false
			}
			if q.Kind != grouppb.Quiet_EARLY_OFFER {
				return false
			}
			ignored.Add(1)
			return true
		}
		m := newManyGroups(t, 1, func(cfg *raftgroup.Config) {
			manyFromOne(cfg)
			cfg.Network = interceptedNet{cfg.Network, dropOffers}
		})
		m.writeSparsely(4)
		if ignored.Load() == 0 || m.Nodes[0].Host.Groups()[0].Quiet {
			t.Errorf("after %d ignored offers: %+v", ignored.Load(), m.Nodes[0].Host.Groups()[0])
		}
		time.Sleep(1500 * time.Millisecond)
		m.wantAllQuiet("after the usual time")
	})
}

// A follower that was down during a write catches up at once, although the others had quiesced early before.
func TestReturnToEarlyQuiescedGroups(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newManyGroups(t, 3, manyFromOne)
		m.writeSparsely(1)
		away := m.Nodes[1]
		away.Crash(1)
		m.writeSparsely(1)
		away.Start()
		m.Wait(400*time.Millisecond, "its catching up", func() bool {
			for _, st := range away.Host.Groups() {
				if st.Commits != 3 {
					return false
				}
			}
			return true
		})
	})
}
