package grouplog

import (
	"errors"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"pgregory.net/rapid"

	"github.com/copycat-replication/copycat/internal/grouppb"
)

// From whatever membership, joint ones too, raft and the pure function come to
// the same one: the survivor alone.
func TestToSole(tt *testing.T) {
	tt.Parallel()
	rapid.Check(tt, func(t *rapid.T) {
		some := func(name string, from []uint64) []uint64 {
			return rapid.SliceOfNDistinct(rapid.SampledFrom(from), 1, min(3, len(from)), rapid.ID[uint64]).Draw(t, name)
		}
		all := []uint64{1, 2, 3, 4, 5, 6}
		cs := &raftpb.ConfState{AutoLeave: new(bool), Voters: some("voters", all)}
		if rapid.Bool().Draw(t, "joint") {
			cs.VotersOutgoing = some("outgoing", all)
		}
		var rest []uint64
		for _, r := range all {
			if !InConf(cs, r) {
				rest = append(rest, r)
			}
		}
		if len(rest) > 0 && rapid.Bool().Draw(t, "with learners") {
			cs.Learners = some("learners", rest)
		}
		sole := rapid.SampledFrom(all).Draw(t, "sole")
		rn := rawNodeAt(tt, cs)
		next, got := cs, cs
		for _, cc := range toSole(cs, sole) {
			var err error
			if next, err = ApplyConfChange(next, cc); err != nil {
				t.Fatalf("from %v to %d alone: %v: %v", cs, sole, cc, err)
			}
			got = rn.ApplyConfChange(cc)
		}
		want := &raftpb.ConfState{AutoLeave: new(bool), Voters: []uint64{sole}}
		if next.Equivalent(want) != nil || got.Equivalent(want) != nil {
			t.Fatalf("from %v to %d alone: the log has %v, raft %v", cs, sole, next, got)
		}
	})
}

// A rebuilding ends all sessions, forgets who was about to join, and gives out no
// ReplicaID twice. Nobody may propose one.
func TestRebuiltEntry(t *testing.T) {
	t.Parallel()
	s, log := newTestState(), newMemLog()
	mustApply(t, s, log.add(openRecord(t, 1, nodeN(1), 1)))
	mustApply(t, s, log.add(EncodeBatch(nil, 1, 1, 0, items("x"))))
	mustApply(t, s, log.add(intentRecord(t, 1, nodeN(9))))
	node := nodeN(2)
	data := record(t, KindRebuilt, &grouppb.Rebuilt{Recovery: 1 << 16, Replica: 2, Node: node[:]})
	if err := CheckEntry(data); !errors.Is(err, ErrMalformedEntry) {
		t.Errorf("as a proposal: %v", err)
	}
	next := s.next
	o := mustApply(t, s, log.add(data))
	if !o.OK || len(o.Ended) != 1 || len(s.Sessions.Live) != 0 || len(s.Intents) != 0 || len(s.Members) != 1 || s.Members[2] != node || s.next != next {
		t.Fatalf("%+v, state %+v", o, s)
	}
	if o := mustApply(t, s, log.add(EncodeBatch(nil, 1, 2, 0, items("late")))); o.Verdict != VerdictUnknown || s.Commits != 1 {
		t.Fatalf("a batch of the old life counts: %+v", o)
	}
	if _, err := s.Apply(log.add(record(t, KindRebuilt, &grouppb.Rebuilt{Node: node[:]}))); !errors.Is(err, ErrMalformedEntry) {
		t.Errorf("around no replica: %v", err)
	}
}
