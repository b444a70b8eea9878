package grouplog

import (
	"reflect"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
)

// A fork from any index delivers what the original does, at the same log times, and never has another member.
func TestForkDeliversTheSameHistory(t *testing.T) {
	a, b, self := id.Node{1}, id.Node{2}, id.Node{9}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	var log []*raftpb.Entry
	add := func(kind raftpb.EntryType, data []byte) uint64 {
		log = append(log, &raftpb.Entry{Type: kind.Enum(), Term: new(uint64(1)), Index: new(uint64(len(log) + 1)), Data: data})
		return uint64(len(log))
	}
	stamp := StampClock
	stamped := func(data []byte) uint64 {
		stamp(data, int64(10*len(log)))
		return add(raftpb.EntryNormal, data)
	}
	record := func(kind Kind, body Record) uint64 {
		return stamped(EncodeRecord(kind, body))
	}
	propose := func(session, number uint64) {
		stamped(EncodeBatch(nil, session, number, 0, []Item{{Payload: []byte{byte(len(log))}}}))
	}
	add(raftpb.EntryNormal, nil)
	first := record(KindSessionOpen, &grouppb.SessionOpen{Node: a[:]})
	propose(first, 1)
	record(KindReplicaIntent, &grouppb.ReplicaIntent{Node: b[:]})
	at, err := (&grouppb.ConfContext{Clock: 45}).Marshal()
	check(err)
	change, err := proto.Marshal(&raftpb.ConfChangeV2{Context: at, Changes: []*raftpb.ConfChangeSingle{{Type: raftpb.ConfChangeAddNode.Enum(), NodeId: new(uint64(2))}}})
	check(err)
	add(raftpb.EntryConfChangeV2, change)
	propose(first, 1)                                                                         // a duplicate
	record(KindFeatureLevel, &grouppb.FeatureLevel{Level: 1, Nodes: [][]byte{a[:], self[:]}}) // void, as it lacks b
	propose(first, 2)
	record(KindFeatureLevel, &grouppb.FeatureLevel{Level: 1, Nodes: [][]byte{a[:], b[:]}})
	propose(first, 3) // void, as its stamp is not verified
	stamp = StampVerified
	requested := record(KindSnapshotRequest, &grouppb.SnapshotRequest{Session: first})
	record(KindSnapshotAnnounce, &grouppb.SnapshotAnnounce{Ref: EncodeRef(SnapshotRef{Index: requested}), Node: a[:]})
	record(KindRebuilt, &grouppb.Rebuilt{Replica: 2, Node: b[:]})
	propose(first, 3) // void, as its session has ended
	propose(record(KindSessionOpen, &grouppb.SessionOpen{Node: b[:]}), 1)

	for from := range len(log) + 1 {
		original := Cursor{State: NewState(id.Group{}, map[id.Replica]id.Node{1: a}, Options{})}
		for _, e := range log[:from] {
			_, err := original.Apply(e)
			check(err)
		}
		fork, forked := Fork{Node: self}, Cursor{}
		fork.Original, err = original.State.Clone()
		check(err)
		forked.State, err = fork.Base()
		check(err)
		s := forked.State
		for _, e := range log[from:] {
			want, err := original.Apply(e)
			check(err)
			e, err = fork.Rewrite(e)
			check(err)
			got, err := forked.Apply(e)
			check(err)
			if !reflect.DeepEqual(got, want) || s.Clock != original.State.Clock || s.Level != original.State.Level {
				t.Fatalf("fork at %d, entry %d: %+v at %d, want %+v at %d", from, s.Index, got, s.Clock, want, original.State.Clock)
			}
			if len(s.Members) != 1 || s.Members[1] != self || len(s.Intents) > 0 || s.Announced.Ref.Index != 0 {
				t.Fatalf("fork at %d refers to the original: %+v", from, s)
			}
		}
		closing := fork.Finish(SnapshotRef{Index: uint64(from)})
		for _, e := range closing {
			_, err := forked.Apply(e)
			check(err)
		}
		if s.Commits != 3 || len(s.Sessions.Live) != 0 || s.Level != LevelExtended || s.Announced.Ref.Index != uint64(from) {
			t.Fatalf("fork at %d ends as %+v", from, s)
		}
	}
}

// The first release refuses a snapshot without an incarnation, so such a fork must not choose its nodes.
func TestForkWithoutIncarnationExcludesTheFirstRelease(t *testing.T) {
	for _, c := range []struct {
		birth, snapshot uint64
		want            Level
	}{{0, 5, LevelExtended}, {0, 0, LevelBase}, {1, 5, LevelBase}} {
		group := id.Group{Incarnation: id.Incarnation{Birth: c.birth}}
		fork := Fork{Original: NewState(group, map[id.Replica]id.Node{1: {1}}, Options{}), Node: id.Node{9}}
		fork.Original.Index, fork.Original.Term, fork.Original.Clock = 5, 1, 70
		s, baseErr := fork.Base()
		closing := fork.Finish(SnapshotRef{Index: c.snapshot})
		if baseErr != nil {
			t.Fatal(baseErr)
		}
		for _, e := range closing {
			if _, err := s.Apply(e); err != nil {
				t.Fatal(err)
			}
		}
		if s.Level != c.want || s.Clock != 70 {
			t.Errorf("%+v: level %d at time %d", c, s.Level, s.Clock)
		}
	}
}
