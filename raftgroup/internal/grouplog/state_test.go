package grouplog

import (
	"math/rand/v2"
	"reflect"
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/confchange"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// Two replicas that apply the same log have the same state and see the same
// outcomes, wherever one of them was cut off and went on from a snapshot.
func TestApplyIsDeterministicAcrossCuts(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	seeds(t, 120, func(t *testing.T, rng *rand.Rand) {
		log := makeLog(t, rng, 150)
		straight, cut := newTestState(), newTestState()
		for _, e := range log.entries {
			if rng.IntN(4) == 0 {
				cut = cutState(t, cut)
			}
			a, b := mustApply(t, straight, e), mustApply(t, cut, proto.Clone(e).(*raftpb.Entry))
			if a.Conf != nil && !proto.Equal(a.Conf, b.Conf) {
				t.Fatalf("entry %d: %v and %v", e.GetIndex(), a.Conf, b.Conf)
			}
			a.Conf, b.Conf = nil, nil
			if !reflect.DeepEqual(a, b) {
				t.Fatalf("entry %d:\n%+v\n%+v", e.GetIndex(), a, b)
			}
			if encoded(t, straight) != encoded(t, cut) {
				t.Fatalf("entry %d: the states differ", e.GetIndex())
			}
		}
	})
}

// The generator is worth little if it does not reach what it is for.
func TestMakeLogReachesEveryKind(t *testing.T) {
	t.Parallel()
	kinds, verdicts := make(map[Kind]int), make(map[Verdict]int)
	confs, refused, joint := 0, 0, 0
	for seed := range uint64(20) {
		s := newTestState()
		for _, e := range makeLog(t, seeded(seed), 200).entries {
			o := mustApply(t, s, e)
			if o.OK {
				kinds[o.Kind]++
			}
			verdicts[o.Verdict]++
			if e.GetType() != raftpb.EntryNormal {
				if o.Conf != nil {
					confs++
				} else {
					refused++
				}
			}
			if IsJoint(s.Conf) {
				joint++
			}
		}
	}
	for k := KindSessionOpen; k < KindDeleted; k++ {
		if kinds[k] == 0 {
			t.Errorf("no effective entry of kind %d", k)
		}
	}
	for v := VerdictCounts; v <= VerdictUnknown; v++ {
		if verdicts[v] == 0 {
			t.Errorf("no batch with verdict %d", v)
		}
	}
	if confs == 0 || refused == 0 || joint == 0 {
		t.Errorf("%d membership changes, %d refused, %d joint", confs, refused, joint)
	}
}

// The clock never goes back, N never jumps, ReplicaIDs are given out once, and
// the membership names a node for every member.
func TestStateInvariants(t *testing.T) {
	t.Parallel()
	seeds(t, 60, func(t *testing.T, rng *rand.Rand) {
		s := newTestState()
		var clock int64
		given := map[id.Replica][16]byte{}
		for _, e := range makeLog(t, rng, 200).entries {
			commits := s.Commits
			o := mustApply(t, s, e)
			switch {
			case s.Clock < clock:
				t.Fatalf("clock %d after %d", s.Clock, clock)
			case o.Verdict == VerdictCounts && o.FirstN != commits+1:
				t.Fatalf("N jumped from %d to %d", commits, o.FirstN)
			case o.Verdict != VerdictCounts && s.Commits != commits:
				t.Fatalf("N moved from %d to %d without a batch", commits, s.Commits)
			case s.Announced.Ref.Commits > s.Commits:
				t.Fatalf("a snapshot of commit %d was believed at commit %d", s.Announced.Ref.Commits, s.Commits)
			}
			clock = s.Clock
			if o.Kind == KindReplicaIntent && o.OK {
				if nonce, again := given[o.Intent]; again && nonce != o.Nonce {
					t.Fatalf("replica %d was given out twice", o.Intent)
				}
				if o.Intent <= 3 {
					t.Fatalf("replica %d of the genesis was given out", o.Intent)
				}
				given[o.Intent] = o.Nonce
			}
			for _, set := range [][]uint64{s.Conf.GetVoters(), s.Conf.GetLearners(), s.Conf.GetVotersOutgoing(), s.Conf.GetLearnersNext()} {
				for _, r := range set {
					if _, ok := s.Members[id.Replica(r)]; !ok {
						t.Fatalf("member %d without a node", r)
					}
				}
			}
			for r := range s.Members {
				if !InConf(s.Conf, uint64(r)) {
					t.Fatalf("node of replica %d, which is no member", r)
				}
			}
		}
	})
}

func TestApplyWantsTheNextEntry(t *testing.T) {
	t.Parallel()
	s, log := newTestState(), newMemLog()
	log.add(nil)
	log.add(nil)
	if _, err := s.Apply(log.at(2)); err == nil {
		t.Fatal("a hole was stepped over")
	}
	mustApply(t, s, log.at(1))
	if _, err := s.Apply(log.at(1)); err == nil {
		t.Fatal("an entry was applied twice")
	}
}

// rawNodeAt is a real raft node whose membership is cs.
func rawNodeAt(t testing.TB, cs *raftpb.ConfState) *raft.RawNode {
	t.Helper()
	storage := raft.NewMemoryStorage()
	snap := &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: new(uint64(1)), Term: new(uint64(1)), ConfState: cs}}
	if err := storage.ApplySnapshot(snap); err != nil {
		t.Fatal(err)
	}
	rn, err := raft.NewRawNode(&raft.Config{
		ID: 1, ElectionTick: 10, HeartbeatTick: 1, Storage: storage, Applied: 1, MaxInflightMsgs: 1,
		Logger: &raft.DefaultLogger{Logger: quietLogger()},
	})
	if err != nil {
		t.Fatal(err)
	}
	return rn
}

// What the log says about membership is what raft makes of it.
func TestConfStateAgreesWithRaft(t *testing.T) {
	t.Parallel()
	seeds(t, 60, func(t *testing.T, rng *rand.Rand) {
		s := newTestState()
		rn := rawNodeAt(t, s.Conf)
		for _, e := range makeLog(t, rng, 150).entries {
			before := s.Conf
			o := mustApply(t, s, e)
			if o.Conf == nil {
				if s.Conf != before {
					t.Fatalf("entry %d: refused, and the membership changed", e.GetIndex())
				}
				continue
			}
			if got := rn.ApplyConfChange(o.Conf); got.Equivalent(s.Conf) != nil {
				t.Fatalf("entry %d: raft has %v, the log %v", e.GetIndex(), got, s.Conf)
			}
		}
	})
}

// The pure function refuses exactly those changes that make raft panic.
func TestConfChangeRefusedWhereRaftPanics(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	seeds(t, 60, func(t *testing.T, rng *rand.Rand) {
		cs := newTestState().Conf
		panics := 0
		for range 60 {
			typ, data := randomConfChange(t, rng, 6)
			cc, err := decodeConfChange(&raftpb.Entry{Type: typ.Enum(), Data: data})
			if err != nil {
				t.Fatal(err)
			}
			next, err := ApplyConfChange(cs, cc)
			got := func() (got *raftpb.ConfState) {
				defer func() {
					if recover() != nil {
						panics++
					}
				}()
				return rawNodeAt(t, cs).ApplyConfChange(cc)
			}()
			if (err != nil) != (got == nil) {
				t.Fatalf("%v on %v: refused with %v, raft has %v", cc, cs, err, got)
			}
			if err == nil {
				if next.Equivalent(got) != nil {
					t.Fatalf("%v on %v: %v, raft has %v", cc, cs, next, got)
				}
				cs = next
			}
		}
		if panics == 0 {
			t.Log("no forbidden change in this seed")
		}
	})
}

func confEntry(t testing.TB, log *memLog, typ raftpb.ConfChangeType, replica uint64) *raftpb.Entry {
	t.Helper()
	data, err := proto.Marshal(&raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{{Type: typ.Enum(), NodeId: new(replica)}}})
	if err != nil {
		t.Fatal(err)
	}
	e := log.add(data)
	e.Type = raftpb.EntryConfChangeV2.Enum()
	return e
}

func intentRecord(t testing.TB, nonce byte, node id.Node) []byte {
	t.Helper()
	return record(t, KindReplicaIntent, &grouppb.ReplicaIntent{Nonce: nonceOf(nonce), Node: node[:]})
}

// A replica becomes a member only under an ID that the log gave out.
func TestMembershipNeedsAnIntent(t *testing.T) {
	t.Parallel()
	s, log := newTestState(), newMemLog()
	if o := mustApply(t, s, confEntry(t, log, raftpb.ConfChangeAddLearnerNode, 4)); o.OK || o.Conf != nil || len(s.Conf.GetLearners()) != 0 {
		t.Fatal("a replica that nobody was given the ID of was added")
	}
	if o := mustApply(t, s, log.add(intentRecord(t, 1, nodeN(9)))); o.Intent != 4 || !o.OK {
		t.Fatalf("intent %+v", o)
	}
	if o := mustApply(t, s, confEntry(t, log, raftpb.ConfChangeAddLearnerNode, 4)); o.Conf == nil || s.Members[4] != nodeN(9) || len(s.Intents) != 0 {
		t.Fatalf("learner not added: %+v", o)
	}
	if o := mustApply(t, s, confEntry(t, log, raftpb.ConfChangeRemoveNode, 4)); o.Conf == nil {
		t.Fatalf("learner not removed: %+v", o)
	}
	if o := mustApply(t, s, confEntry(t, log, raftpb.ConfChangeAddNode, 4)); o.OK {
		t.Fatal("a removed replica came back under its old ID")
	}
	if o := mustApply(t, s, log.add(intentRecord(t, 2, nodeN(9)))); o.Intent != 5 {
		t.Fatalf("replica %d given out again", o.Intent)
	}
}

// A change that raft forbids has no effect, and does not stop the replica.
func TestForbiddenChangeHasNoEffect(t *testing.T) {
	t.Parallel()
	s, log := newTestState(), newMemLog()
	for _, r := range []uint64{1, 2} {
		if o := mustApply(t, s, confEntry(t, log, raftpb.ConfChangeRemoveNode, r)); o.Conf == nil {
			t.Fatalf("voter %d not removed", r)
		}
	}
	if o := mustApply(t, s, confEntry(t, log, raftpb.ConfChangeRemoveNode, 3)); o.OK || o.Conf != nil || len(s.Conf.GetVoters()) != 1 {
		t.Fatal("the last voter was removed")
	}
	e := log.add(nil) // leaves a joint membership that there is not
	e.Type = raftpb.EntryConfChangeV2.Enum()
	if o := mustApply(t, s, e); o.OK {
		t.Fatal("left a joint membership that there was not")
	}
}

func TestIntents(t *testing.T) {
	t.Parallel()
	s, log := newTestState(), newMemLog()
	first := mustApply(t, s, log.add(intentRecord(t, 1, nodeN(7))))
	again := mustApply(t, s, log.add(intentRecord(t, 1, nodeN(7))))
	if first.Intent != 4 || again.Intent != 4 || !again.OK || len(s.Intents) != 1 {
		t.Fatalf("%+v, then %+v", first, again)
	}
	// One ID never goes to two nodes, whatever their nonces are.
	if other := mustApply(t, s, log.add(intentRecord(t, 1, nodeN(8)))); other.Intent == 4 {
		t.Fatal("one ReplicaID for two nodes")
	}
	if o := mustApply(t, s, log.add(record(t, KindIntentAbandon, &grouppb.IntentAbandon{Replica: 4}))); !o.OK {
		t.Fatal("not abandoned")
	}
	if o := mustApply(t, s, log.add(record(t, KindIntentAbandon, &grouppb.IntentAbandon{Replica: 4}))); o.OK {
		t.Fatal("abandoned twice")
	}
	if o := mustApply(t, s, confEntry(t, log, raftpb.ConfChangeAddLearnerNode, 4)); o.OK {
		t.Fatal("an abandoned replica was added")
	}
	for i := range MaxIntents + 5 {
		mustApply(t, s, log.add(intentRecord(t, byte(i+10), nodeN(i))))
	}
	if len(s.Intents) != MaxIntents {
		t.Fatalf("%d intents", len(s.Intents))
	}
	if s.next != id.Replica(4+2+MaxIntents+5) {
		t.Fatalf("next replica is %d", s.next)
	}
}

func TestFirstBaseWins(t *testing.T) {
	t.Parallel()
	base := func(session uint64, data string) []byte {
		return record(t, KindBase, &grouppb.Base{Session: session, Data: []byte(data)})
	}
	s, log := newTestState(), newMemLog()
	if o := mustApply(t, s, log.add(base(1, "first"))); !o.OK || string(o.Base) != "first" || s.bytes != 5 {
		t.Fatalf("%+v", o)
	}
	if o := mustApply(t, s, log.add(base(1, "second"))); o.OK || o.Base != nil {
		t.Fatalf("%+v", o)
	}
	// Commits before any base: there will be none.
	s, log = newTestState(), newMemLog()
	mustApply(t, s, log.add(openRecord(t, 1, nodeN(1), 1)))
	mustApply(t, s, log.add(EncodeBatch(nil, 1, 1, 0, items("x"))))
	if o := mustApply(t, s, log.add(base(1, "late"))); o.OK {
		t.Fatal("a base behind a commit")
	}
	// An empty base is a base.
	s, log = newTestState(), newMemLog()
	if o := mustApply(t, s, log.add(base(1, ""))); !o.OK || !s.BaseSet {
		t.Fatalf("%+v", o)
	}
}

func TestDeletedTakesNothing(t *testing.T) {
	t.Parallel()
	s, log := newTestState(), newMemLog()
	apply := func(data []byte) Outcome { t.Helper(); return mustApply(t, s, log.add(data)) }
	apply(openRecord(t, 1, nodeN(1), 1))
	if o := apply(record(t, KindDeleted, &grouppb.Deleted{})); !o.OK {
		t.Fatal("not deleted")
	}
	if o := apply(record(t, KindDeleted, &grouppb.Deleted{})); o.OK {
		t.Fatal("deleted twice")
	}
	if o := apply(EncodeBatch(nil, 1, 1, 0, items("x"))); o.Verdict != VerdictUnknown || s.Commits != 0 {
		t.Fatalf("%+v", o)
	}
	if o := apply(openRecord(t, 2, nodeN(2), 1)); o.OK {
		t.Fatal("a session on what was deleted")
	}
	if o := apply(intentRecord(t, 1, nodeN(2))); o.OK {
		t.Fatal("a replica of what was deleted")
	}
	if o := apply(record(t, KindBase, &grouppb.Base{})); o.OK {
		t.Fatal("a base of what was deleted")
	}
}

// A second copy of a SessionOpen opens nothing while the session of the first
// one lives, and never revives it after its end.
func TestSecondCopyOfAnOpen(t *testing.T) {
	t.Parallel()
	s, log := newTestState(), newMemLog()
	apply := func(data []byte) Outcome { t.Helper(); return mustApply(t, s, log.add(data)) }
	apply(openRecord(t, 1, nodeN(1), 1))
	apply(EncodeBatch(nil, 1, 1, 0, items("a")))
	if o := apply(openRecord(t, 1, nodeN(1), 1)); o.OK || !o.Repeated || len(s.Sessions.Live) != 1 {
		t.Fatalf("%+v", o)
	}
	s = cutState(t, s) // a snapshot remembers the nonce
	if o := apply(openRecord(t, 1, nodeN(1), 1)); o.OK || !o.Repeated {
		t.Fatalf("%+v", o)
	}
	if o := apply(openRecord(t, 1, nodeN(2), 1)); !o.OK {
		t.Fatalf("another node's: %+v", o)
	}
	if o := apply(record(t, KindSessionClose, &grouppb.SessionClose{Session: 1})); !o.OK {
		t.Fatalf("%+v", o)
	}
	if o := apply(openRecord(t, 1, nodeN(1), 1)); !o.OK || o.Session != 7 {
		t.Fatalf("%+v", o)
	}
	if o := apply(EncodeBatch(nil, 1, 2, 0, items("b"))); o.Verdict != VerdictUnknown {
		t.Fatalf("%+v", o)
	}
}

// BenchmarkApplyConfChange is what one learner more costs beside 200: each replica and each subscription
// pays it for all such entries behind the last snapshot.
func BenchmarkApplyConfChange(b *testing.B) {
	cs := newTestState().Conf
	for r := range uint64(200) {
		cs.Learners = append(cs.Learners, 100+r)
	}
	cc := &raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{{Type: raftpb.ConfChangeAddLearnerNode.Enum(), NodeId: new(uint64(1000))}}}
	for b.Loop() {
		if _, err := ApplyConfChange(cs, cc); err != nil {
			b.Fatal(err)
		}
	}
}

// TestCheckConfAsRaft: any lists of members pass if raft restores them as they are, and only then.
func TestCheckConfAsRaft(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	seeds(t, 20, func(t *testing.T, rng *rand.Rand) {
		some := func(most int) (list []uint64) {
			for range rng.IntN(most + 1) {
				list = append(list, rng.Uint64N(8))
			}
			return list
		}
		for range 500 {
			cs := &raftpb.ConfState{Voters: append(some(1), 1), Learners: some(3), VotersOutgoing: some(2), LearnersNext: some(1), AutoLeave: new(rng.IntN(4) == 0)}
			cfg, _, err := confchange.Restore(confchange.Changer{Tracker: tracker.MakeProgressTracker(1, 0), LastIndex: 1}, cs)
			if err == nil {
				err = cs.Equivalent((&tracker.ProgressTracker{Config: cfg}).ConfState())
			}
			if got := CheckConf(cs); (got == nil) != (err == nil) {
				t.Fatalf("%v: %v, raft says %v", cs, got, err)
			}
		}
	})
}
