package grouplog

import (
	"errors"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/internal/grouppb"
)

func raiseOf(s *State) *grouppb.FeatureLevel {
	m := &grouppb.FeatureLevel{Level: uint32(LevelExtended)}
	for _, node := range s.Members {
		m.Nodes = append(m.Nodes, node[:])
	}
	return m
}

func TestRaiseKeepsOldNodesOut(t *testing.T) {
	t.Parallel()
	s, log := newTestState(), newMemLog()
	joining := mustApply(t, s, log.add(intentRecord(t, 1, nodeN(9)))).Intent
	partial := raiseOf(s)
	partial.Nodes = partial.Nodes[1:]
	if mustApply(t, s, log.add(record(t, KindFeatureLevel, partial))); s.Level != LevelBase {
		t.Fatal("raised without one member")
	}
	mustApply(t, s, log.add(record(t, KindFeatureLevel, raiseOf(s))))
	s, err := s.Clone()
	if err != nil || s.Level != LevelExtended {
		t.Fatalf("%+v, %v", s, err)
	}
	if mustApply(t, s, confEntry(t, log, raftpb.ConfChangeAddLearnerNode, uint64(joining))).OK {
		t.Error("an old node that was joining became a member")
	}
	if mustApply(t, s, log.add(intentRecord(t, 1, nodeN(9)))).OK {
		t.Error("an old node got a replica ID")
	}
	if err := CheckEntry(record(t, KindFeatureLevel, &grouppb.FeatureLevel{Level: uint32(MaxLevel) + 1})); !errors.Is(err, ErrNewerFormat) {
		t.Errorf("an unknown level: %v", err)
	}
}

// TestUnverifiedStamps also covers the session events of a rebuild, which has such a stamp.
func TestUnverifiedStamps(t *testing.T) {
	t.Parallel()
	c, log, node := Cursor{State: newTestState()}, newMemLog(), nodeN(1)
	apply := func(data []byte, stamp func([]byte, int64), clock, want int64, events ...SessionEvent) Delivery {
		t.Helper()
		stamp(data, clock)
		d, err := c.Apply(log.add(data))
		if err == nil {
			c.State, err = c.State.Clone()
		}
		if err != nil || c.State.Clock != want || !slices.Equal(d.Sessions, events) {
			t.Fatalf("state %+v, events %v, %v", c.State, d.Sessions, err)
		}
		return d
	}
	batch := func() []byte { return EncodeBatch(nil, 3, 1, 0, []Item{{Payload: []byte("x")}}) }
	apply(intentRecord(t, 1, nodeN(9)), StampClock, 1000, 1000)
	apply(record(t, KindFeatureLevel, raiseOf(c.State)), StampVerified, 10, 10)
	apply(record(t, KindSessionOpen, &grouppb.SessionOpen{Nonce: nonceOf(1), Node: node[:], Ttl: int64(time.Second)}), StampVerified, 11, 11)
	apply(record(t, KindBase, &grouppb.Base{Session: 3}), StampVerified, 12, 12, SessionEvent{3, KindSessionOpen})
	if ttl := c.State.Sessions.Live[3].TTL; ttl != time.Second {
		t.Errorf("TTL %s", ttl)
	}
	if apply(batch(), StampClock, 1000, 12).Kind != DeliverNothing || apply(batch(), StampVerified, 13, 13).First != 1 {
		t.Error("only the verified batch must count")
	}
	apply(record(t, KindRebuilt, &grouppb.Rebuilt{Replica: 1, Node: node[:]}), StampClock, 1000, 13, SessionEvent{3, KindSessionExpire})
}
