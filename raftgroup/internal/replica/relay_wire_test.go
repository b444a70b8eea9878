package replica

import (
	"encoding/binary"
	"errors"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/raftcodec"
	"github.com/copycat-replication/copycat/raftgroup/internal/relay"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// relayBytes writes what a relay gets.
func relayBytes(t testing.TB, hold, count, lastTerm uint64, m *raftpb.Message) []byte {
	t.Helper()
	b := []byte{wire.KindRelay}
	for _, v := range []uint64{hold, count, lastTerm} {
		b = binary.AppendUvarint(b, v)
	}
	b, err := proto.MarshalOptions{}.MarshalAppend(b, m)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// TestOnlyAppendsAreRelayed: no replica speaks for another in anything else.
func TestOnlyAppendsAreRelayed(t *testing.T) {
	t.Parallel()
	g := &Replica{self: 1}
	vote := &raftpb.Message{Type: raftpb.MsgVote.Enum(), From: fixture.U64(2), To: fixture.U64(1), Term: fixture.U64(5)}
	payload, _, err := raftcodec.Encode(wire.KindRaft, vote)
	if err != nil {
		t.Fatal(err)
	}
	payload[0] = wire.KindRelayed
	if err := g.Receive(id.Node{9}, api.Message{From: 2, To: 1, Payload: payload}); !errors.Is(err, wire.ErrBadMessage) {
		t.Errorf("a vote that another replica passes on: %v", err)
	}
}

// TestLeaderHearsOfARelayedAppendThatIsDropped: it would else send all that follows in vain.
func TestLeaderHearsOfARelayedAppendThatIsDropped(t *testing.T) {
	t.Parallel()
	s := hostileStage(t, 3)
	leader, relay, full := s.nodes[0], s.nodes[1], s.nodes[2]
	g := s.replicaOf(full)
	g.disk.count(g.host.MaxUnwritten+1, g.host.unwritten)
	defer g.disk.count(-g.host.MaxUnwritten-1, g.host.unwritten)
	term, last := g.rn.term(), g.lastIndex
	payload, _, err := raftcodec.Encode(wire.KindRelayed, &raftpb.Message{
		Type: raftpb.MsgApp.Enum(), From: fixture.U64(1), To: fixture.U64(3), Term: fixture.U64(term), LogTerm: fixture.U64(term), Index: fixture.U64(last),
		Entries: []*raftpb.Entry{{Term: fixture.U64(term), Index: fixture.U64(last + 1)}},
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := g.Receive(relay.id, api.Message{Group: g.key, From: 2, To: 3, Payload: payload}); !errors.Is(err, api.ErrBusy) {
		t.Fatal(err)
	}
	for full.host.Step() {
	}
	if !slices.ContainsFunc(s.flight, func(p *parcel) bool { return p.to == leader.n && p.message.Payload[0] == wire.KindNoRoom }) {
		t.Error("the leader is not told")
	}
}

// TestRelayHoldsOneLearnerOnly: what a relay holds back for one learner does not
// hold up what it passes on to another, and each gets its own in order.
func TestRelayHoldsOneLearnerOnly(t *testing.T) {
	t.Parallel()
	s := hostileStage(t, 4)
	via := s.nodes[1]
	g := s.replicaOf(via)
	passed := func() (to []int) {
		for via.host.Step() {
		}
		for _, p := range s.flight {
			if b := p.message.Bytes(); p.from == via.n && b[0] == wire.KindRelayed {
				to = append(to, p.to)
			}
		}
		s.flight = nil
		return to
	}
	give := func(to uint64, hold time.Duration) {
		m := &raftpb.Message{Type: raftpb.MsgApp.Enum(), From: fixture.U64(1), To: fixture.U64(to), Term: fixture.U64(g.rn.term()), Index: fixture.U64(g.lastIndex), LogTerm: fixture.U64(g.rn.term())}
		via.host.HandleMessage(fixture.NodeN(1), api.Message{Group: g.key, From: 1, To: 2, Payload: relayBytes(t, uint64(hold/time.Millisecond), 0, g.rn.term(), m)})
	}
	give(3, time.Second)
	give(4, 0)
	give(4, 2*time.Second)
	if got := passed(); !slices.Equal(got, []int{4}) {
		t.Fatalf("passed on to %v, not to 4", got)
	}
	s.now = s.now.Add(1100 * time.Millisecond)
	via.host.Tick()
	if got := passed(); !slices.Equal(got, []int{3}) {
		t.Fatalf("passed on to %v, not to 3", got)
	}
	give(4, 0) // lets go of the one before
	if got := passed(); !slices.Equal(got, []int{4, 4}) || !g.relay.IsIdle() {
		t.Fatalf("passed on to %v, not twice to 4; idle: %t", got, g.relay.IsIdle())
	}
	for range relay.MaxQueued {
		give(4, 2*time.Second)
		passed()
	}
	give(4, 0) // finds no room, and lets go of them all the same
	if got := passed(); len(got) != relay.MaxQueued {
		t.Fatalf("%d of %d are passed on", len(got), relay.MaxQueued)
	}
}
