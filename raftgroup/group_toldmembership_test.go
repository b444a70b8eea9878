package raftgroup

import (
	"encoding/binary"
	"errors"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// TestToldMembership: a follower has one entry that it does not know to be committed, and is told of one with its index.
func TestToldMembership(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change             func(*toldMembership)
		commits, laterTerm bool
	}{
		"that entry":          {func(*toldMembership) {}, true, false},
		"from a later term":   {func(m *toldMembership) { m.term++ }, true, true},
		"another entry":       {func(m *toldMembership) { m.term++; *m.applied.Term++ }, false, true},
		"beyond its log":      {func(m *toldMembership) { *m.applied.Index++ }, false, false},
		"the same membership": {func(m *toldMembership) { m.term++; m.applied.ConfState.Voters = []uint64{1, 2, 3} }, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := hostileStage(t, 3)
			s.cuts = []link{{to: 1}} // the leader hears no answer
			if err := s.inStep(s.nodes[0], func(g *Group) { _ = g.rn.Propose(nil) }); err != nil {
				t.Fatal(err)
			}
			s.settle()
			g := s.replicaOf(s.nodes[1])
			term, last := g.term(), g.lastIndex
			told := toldMembership{term, &raftpb.SnapshotMetadata{Index: u64(last), Term: u64(term), ConfState: &raftpb.ConfState{Voters: []uint64{1, 2}}}}
			c.change(&told)
			if err := s.inStep(s.nodes[1], func(g *Group) { g.onMembership(told) }); err != nil {
				t.Fatal(err)
			}
			s.settle()
			if g.failure != nil || (g.state.Index == last) != c.commits || (g.term() > term) != c.laterTerm {
				t.Errorf("%d of %d entries are applied, in term %d after %d: %v", g.state.Index, last, g.term(), term, g.failure)
			}
		})
	}
}

func TestDecodeMembership(t *testing.T) {
	t.Parallel()
	encode := func(term uint64, applied *raftpb.SnapshotMetadata) []byte {
		b, err := proto.MarshalOptions{}.MarshalAppend(binary.AppendUvarint([]byte{wireMembership}, term), applied)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	conf := &raftpb.ConfState{Voters: []uint64{1}}
	good := encode(5, &raftpb.SnapshotMetadata{Index: u64(9), Term: u64(4), ConfState: conf})
	if told, err := decodeMembership(Message{To: 1}, good, 1); err != nil || told.term != 5 || told.applied.GetIndex() != 9 {
		t.Errorf("%+v, %v", told, err)
	}
	if _, err := decodeMembership(Message{To: 2}, good, 1); !errors.Is(err, errBadMessage) {
		t.Errorf("for another replica: %v", err)
	}
	for name, payload := range map[string][]byte{
		"empty":                        good[:1],
		"cut short":                    good[:len(good)-1],
		"no membership":                encode(5, &raftpb.SnapshotMetadata{Index: u64(9), Term: u64(4)}),
		"an entry of a term to come":   encode(3, &raftpb.SnapshotMetadata{Index: u64(9), Term: u64(4), ConfState: conf}),
		"a term that no group reaches": encode(maxNumber+1, &raftpb.SnapshotMetadata{ConfState: conf}),
	} {
		if _, err := decodeMembership(Message{To: 1}, payload, 1); !errors.Is(err, errBadMessage) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
