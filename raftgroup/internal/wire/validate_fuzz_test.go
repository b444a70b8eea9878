package wire

import (
	"math/rand/v2"
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/raftcodec"
)

// FuzzMessage takes bytes off the network: whatever they are, the checks in
// front of raft must not panic, nor raft behind them, as a follower and as a
// leader with a read under way; and a proposal that passes can be applied.
func FuzzMessage(f *testing.F) {
	for _, m := range []*raftpb.Message{
		{Type: raftpb.MsgHeartbeat.Enum(), From: fixture.U64(2), To: fixture.U64(1), Term: fixture.U64(1)},
		{Type: raftpb.MsgProp.Enum(), From: fixture.U64(2), To: fixture.U64(1), Entries: []*raftpb.Entry{{Data: grouplog.EncodeBatch(nil, 1, 1, 0, fixture.Items("x"))}}},
		{Type: raftpb.MsgApp.Enum(), From: fixture.U64(2), To: fixture.U64(1), Term: fixture.U64(1), Entries: []*raftpb.Entry{fixture.Normal(1, 1, nil)}},
		{Type: raftpb.MsgSnap.Enum(), From: fixture.U64(2), To: fixture.U64(1), Term: fixture.U64(1), Snapshot: &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
			Index: fixture.U64(5), Term: fixture.U64(1), ConfState: &raftpb.ConfState{Voters: []uint64{1, 2}, VotersOutgoing: []uint64{1, 3}, LearnersNext: []uint64{3}, AutoLeave: new(bool)},
		}}},
	} {
		data, err := proto.Marshal(m)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		m, err := raftcodec.Decode(data)
		if err != nil || ValidateMessage(m, api.Message{From: id.Replica(m.GetFrom()), To: 1}, 1) != nil {
			return
		}
		for _, leads := range []bool{false, true} {
			h := newHostileNode(t, rand.New(rand.NewPCG(1, 1))) // of three voters
			if leads {
				_ = h.rn.Campaign()
				h.work()
				for _, answer := range []raftpb.MessageType{raftpb.MsgPreVoteResp, raftpb.MsgVoteResp} {
					h.step(&raftpb.Message{Type: answer.Enum(), From: fixture.U64(2), To: fixture.U64(1), Term: fixture.U64(3)})
				}
				if h.rn.BasicStatus().RaftState != raft.StateLeader {
					t.Fatal("does not lead")
				}
				h.step(&raftpb.Message{Type: raftpb.MsgAppResp.Enum(), From: fixture.U64(2), To: fixture.U64(1), Term: fixture.U64(3), Index: fixture.U64(h.last())})
				h.rn.ReadIndex([]byte("read"))
				h.work()
			}
			if p := h.step(proto.Clone(m).(*raftpb.Message)); p != "" {
				t.Fatalf("leads %v: %v: %s", leads, m, p)
			}
			if p := h.contain(func() { h.rn.Tick() }); p != "" {
				t.Fatalf("leads %v: %v: later: %s", leads, m, p)
			}
		}
		if m.GetType() != raftpb.MsgProp {
			return
		}
		s := fixture.NewTestState()
		for i, e := range m.GetEntries() {
			e := &raftpb.Entry{Index: fixture.U64(uint64(i + 1)), Term: fixture.U64(1), Type: raftpb.EntryNormal.Enum(), Data: e.GetData()}
			if _, err := s.Apply(e); err != nil {
				t.Fatal(err)
			}
		}
	})
}
