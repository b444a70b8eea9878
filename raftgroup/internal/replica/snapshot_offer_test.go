package replica

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/snapshot"
)

// forgedOffers is a group of three in which node 2 has a snapshot's file of its
// own making, ahead of the log, and offers it to node 3 as a leader would.
type forgedOffers struct {
	*stage
	victim *stageNode
	state  *grouplog.State // what an honest file holds
	term   uint64
}

func newForgedOffers(t *testing.T) *forgedOffers {
	f := &forgedOffers{stage: hostileStage(t, 3)}
	f.victim = f.nodes[2]
	g := f.replicaOf(f.victim)
	f.cuts = []link{{from: f.victim.n, to: 1}, {from: 1, to: f.victim.n}} // the real leader is far
	f.state = fixture.CutState(t, g.state)
	f.state.Index += 100
	f.state.Commits += 100
	f.state.Term = g.rn.term() + 1
	f.term = f.state.Term
	return f
}

// file stores a snapshot at node 2. Its head says what the honest state says.
func (f *forgedOffers) file(inside *grouplog.State, data string) snapshot.Ref {
	f.t.Helper()
	encoded := inside.Encode()
	g := f.replicaOf(f.nodes[1])
	w, err := f.nodes[1].snaps.Create(g.localID, snapshot.Head{
		Structure: g.key.Structure, Incarnation: g.key.Incarnation,
		Index: f.state.Index, Term: f.state.Term, Commits: f.state.Commits, Clock: f.state.Clock, Maker: 1, State: encoded,
	})
	if err != nil {
		f.t.Fatal(err)
	}
	if _, err := w.Write([]byte(data)); err != nil {
		f.t.Fatal(err)
	}
	ref, err := w.Commit()
	if err != nil {
		f.t.Fatal(err)
	}
	return ref
}

// offer has node 2 offer a file, with a membership.
func (f *forgedOffers) offer(ref snapshot.Ref, conf *raftpb.ConfState) {
	f.t.Helper()
	data, err := (&grouppb.SnapshotOffer{Ref: grouplog.EncodeRef(ref), Holder: f.nodes[1].id[:]}).Marshal()
	if err != nil {
		f.t.Fatal(err)
	}
	f.forge(f.victim, &raftpb.Message{
		Type: raftpb.MsgSnap.Enum(), From: fixture.U64(2), Term: fixture.U64(f.term),
		Snapshot: &raftpb.Snapshot{Data: data, Metadata: &raftpb.SnapshotMetadata{Index: fixture.U64(ref.Index), Term: fixture.U64(ref.Term), ConfState: conf}},
	})
}

// goOn has node 2 append a membership change behind the snapshot, and commit it:
// there a replica stops whose raft and whose state know other members.
func (f *forgedOffers) goOn() {
	f.t.Helper()
	at := f.state.Index
	cc := &raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{{Type: raftpb.ConfChangeAddLearnerNode.Enum(), NodeId: fixture.U64(3)}}}
	data, err := proto.Marshal(cc)
	if err != nil {
		f.t.Fatal(err)
	}
	f.forge(f.victim, &raftpb.Message{
		Type: raftpb.MsgApp.Enum(), From: fixture.U64(2), Term: fixture.U64(f.term), Index: fixture.U64(at), LogTerm: fixture.U64(f.term), Commit: fixture.U64(at + 1),
		Entries: []*raftpb.Entry{{Type: raftpb.EntryConfChangeV2.Enum(), Index: fixture.U64(at + 1), Term: fixture.U64(f.term), Data: data}},
	})
}

// TestOfferThatContradictsItsFile: who holds the cluster's key, or a version with
// a bug, offers a snapshot as another than its file is. It is refused, and
// reported; what is offered rightly after that is taken.
func TestOfferThatContradictsItsFile(t *testing.T) {
	t.Parallel()
	for name, forge := range map[string]func(f *forgedOffers){
		"another membership": func(f *forgedOffers) {
			f.offer(f.file(f.state, "a"), &raftpb.ConfState{Voters: []uint64{2, 3}})
		},
		"a joint membership": func(f *forgedOffers) {
			conf := proto.Clone(f.state.Conf).(*raftpb.ConfState)
			conf.VotersOutgoing = []uint64{2, 3, 4}
			f.offer(f.file(f.state, "b"), conf)
		},
		"a state of another index": func(f *forgedOffers) {
			inside := fixture.CutState(f.t, f.state)
			inside.Index -= 5
			f.offer(f.file(inside, "c"), inside.Conf)
		},
		"a state of another number of commits": func(f *forgedOffers) {
			inside := fixture.CutState(f.t, f.state)
			inside.Commits++
			f.offer(f.file(inside, "d"), inside.Conf)
		},
		"a state of another term": func(f *forgedOffers) {
			inside := fixture.CutState(f.t, f.state)
			inside.Term--
			f.offer(f.file(inside, "e"), inside.Conf)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newForgedOffers(t)
			g := f.replicaOf(f.victim)
			was := g.state.Index
			f.holds = []link{{from: f.victim.n}}
			forge(f)
			reports := 0
			for _, p := range f.flight {
				if b := p.message.Bytes(); p.from == f.victim.n && len(b) > 0 && b[0] == wire.KindSnapshotReport {
					if p.message.To != 2 {
						t.Errorf("report to %d", p.message.To)
					}
					reports++
				}
			}
			if g.state.Index != was || g.files.Names()[0].Index != 0 || reports != 1 {
				t.Errorf("the replica stands at %d, was at %d, holds %v; %d reports", g.state.Index, was, g.files.Names()[0], reports)
			}
			f.goOn()
			f.offer(f.file(f.state, "honest"), f.state.Conf)
			f.goOn()
			if g.state.Index != f.state.Index+1 {
				t.Errorf("the replica stands at %d, not behind what was offered rightly and one entry", g.state.Index)
			}
		})
	}
}
