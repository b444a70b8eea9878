package raftgroup

import (
	"bytes"
	"crypto/rand"
	"errors"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/wal"
)

// Two rebuildings of one group, from whatever, are two incarnations, and a
// later one is later.
func TestPlanRebuild(t *testing.T) {
	t.Parallel()
	genesis := api.Genesis{Group: id.Group{Structure: id.Structure{1}, Incarnation: id.Incarnation{Birth: 7}}, Members: map[id.Replica]id.Node{1: fixture.NodeN(1), 2: fixture.NodeN(2)}}
	meta := grouppb.Replica{Version: 1, Replica: 2, Phase: grouppb.Replica_STARTED, Genesis: wire.EncodeGenesis(genesis)}
	marshal := func() []byte {
		data, err := meta.Marshal()
		if err != nil {
			t.Fatal(err)
		}
		return data
	}
	st := wal.GroupState{Group: 3, Meta: marshal(), LastIndex: 10, HardState: &raftpb.HardState{Term: new(uint64(4)), Vote: new(uint64(1)), Commit: new(uint64(8))}}
	u, r, err := PlanRebuild(st, 5, RebuildOrder{Node: fixture.NodeN(2), Commit: []byte("first"), At: time.Unix(9, 0), Reason: "why"}, rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	hs := u.HardState
	if len(u.Entries) != 4 || u.Entries[0].GetIndex() != 11 || hs.GetTerm() != 6 || hs.GetCommit() != 14 || hs.GetVote() != 0 || u.Entries[3].GetTerm() != 6 {
		t.Fatalf("update %+v", u)
	}
	rec, err := DecodeReplica(u.Meta)
	if err != nil || rec.Group.Incarnation != r.To || !r.From.Less(r.To) || r.To.Recovery>>recoveryTag != 1 || rec.Replica != 2 || len(rec.First) != 2 {
		t.Fatalf("%+v, %+v, %v", rec, r, err)
	}
	same, err := nextRecovery(0, bytes.NewReader([]byte{1, 2}))
	other, err2 := nextRecovery(0, bytes.NewReader([]byte{1, 3}))
	later, err3 := nextRecovery(max(same, other), bytes.NewReader([]byte{0, 0}))
	if err != nil || err2 != nil || err3 != nil || same == other || later <= max(same, other) {
		t.Errorf("%x, %x, then %x", same, other, later)
	}
	if _, r, err := PlanRebuild(st, 5, RebuildOrder{Node: fixture.NodeN(2), At: time.Now(), Beyond: 3<<recoveryTag | 0xffff}, rand.Reader); err != nil || r.To.Recovery>>recoveryTag != 4 {
		t.Errorf("beyond another life: %+v, %v", r, err)
	}
	if _, _, err := PlanRebuild(st, 5, RebuildOrder{Node: fixture.NodeN(2), At: time.Now(), Beyond: 0xffff_0000}, rand.Reader); !errors.Is(err, ErrNotRebuildable) {
		t.Errorf("beyond the last number: %v", err)
	}
	for name, change := range map[string]func(){
		"prepared":                        func() { meta.Phase = grouppb.Replica_PREPARED },
		"set aside by another rebuilding": func() { meta.Phase = grouppb.Replica_SUPERSEDED },
	} {
		change()
		st.Meta = marshal()
		if _, _, err := PlanRebuild(st, 5, RebuildOrder{Node: fixture.NodeN(2), At: time.Now()}, rand.Reader); !errors.Is(err, ErrNotRebuildable) {
			t.Errorf("%s: %v", name, err)
		}
	}
	meta.Version, meta.Phase = wire.SupersededVersion, grouppb.Replica_SUPERSEDED
	st.Meta = marshal()
	// With the operator's word what was set aside is used again, later than what it was set
	// aside for.
	u, r, err = PlanRebuild(st, 5, RebuildOrder{Node: fixture.NodeN(2), At: time.Now(), Beyond: 1<<recoveryTag | 7, Superseded: true}, rand.Reader)
	if err != nil || r.To.Recovery>>recoveryTag != 2 {
		t.Fatalf("of what was set aside: %+v, %v", r, err)
	}
	if rec, err := DecodeReplica(u.Meta); err != nil || rec.Phase != PhaseStarted || rec.Version != wire.FirstVersion || rec.Group.Incarnation != r.To {
		t.Errorf("of what was set aside: %+v, %v", rec, err)
	}
	meta.Phase, st.LastIndex = grouppb.Replica_STARTED, 0
	st.Meta = marshal()
	if _, _, err := PlanRebuild(st, 0, RebuildOrder{Node: fixture.NodeN(2), At: time.Now()}, rand.Reader); !errors.Is(err, ErrNotRebuildable) {
		t.Errorf("without a log: %v", err)
	}
}
