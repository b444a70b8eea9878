package grouplog

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
)

// TestLogStaysForSeededReplicas: from the intent on, and again for a while
// after the replica became a member, every replica keeps the log that the new
// one needs; also one whose state came out of a snapshot. Time is the log's.
func TestLogStaysForSeededReplicas(t *testing.T) {
	t.Parallel()
	s := NewState(id.Group{}, map[id.Replica]id.Node{1: nodeN(1)}, Options{})
	at, anyLength := int64(0), func(uint64) bool { return true }
	add := func(data []byte, typ raftpb.EntryType) {
		t.Helper()
		StampClock(data, at)
		e := &raftpb.Entry{Index: new(s.Index + 1), Term: new(uint64(1)), Type: typ.Enum(), Data: data}
		if _, err := s.Apply(e); err != nil {
			t.Fatal(err)
		}
	}
	want := func(index uint64, when string) {
		t.Helper()
		copied, err := s.Clone()
		if err != nil {
			t.Fatal(err)
		}
		if a, b := s.NeededFrom(1000, anyLength), copied.NeededFrom(1000, anyLength); a != index || b != index {
			t.Fatalf("%s: the log may go up to %d, as decoded up to %d, want %d", when, a, b, index)
		}
	}
	node := nodeN(2)
	want(1000, "before")
	add(record(t, KindReplicaIntent, &grouppb.ReplicaIntent{Nonce: []byte("0123456789abcdef"), Node: node[:], Seed: 70}), raftpb.EntryNormal)
	want(70, "after the intent")
	if got := s.NeededFrom(1000, func(from uint64) bool { return from > 70 }); got != 1000 {
		t.Errorf("the log may go up to %d, though more than may be kept is needed", got)
	}
	at += int64(seedTime - time.Second)
	add(nil, raftpb.EntryNormal)
	want(70, "shortly before the time is over")

	cc := raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{{Type: raftpb.ConfChangeAddLearnerNode.Enum(), NodeId: new(uint64(2))}}}
	ctx := grouppb.ConfContext{Clock: at}
	var err error
	if cc.Context, err = ctx.Marshal(); err != nil {
		t.Fatal(err)
	}
	_, data, err := raftpb.MarshalConfChange(&cc)
	if err != nil {
		t.Fatal(err)
	}
	add2 := &raftpb.Entry{Index: new(s.Index + 1), Term: new(uint64(1)), Type: raftpb.EntryConfChangeV2.Enum(), Data: data}
	if o, err := s.Apply(add2); err != nil || !o.OK {
		t.Fatalf("the learner was not added: %+v, %v", o, err)
	}
	want(70, "as a new member")
	at += int64(seedTime) + 1
	add(record(t, KindSessionClose, &grouppb.SessionClose{Session: 9}), raftpb.EntryNormal)
	want(1000, "when it must have caught up")
}
