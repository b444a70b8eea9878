package relay

import (
	"encoding/binary"
	"fmt"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/raftcodec"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// Order asks a relay to fill in the entries of an append, and to pass it on.
type Order struct {
	append   *raftpb.Message // its entries are not encoded
	count    uint64
	lastTerm uint64
	hold     uint64 // milliseconds
	since    time.Time
	movedAt  time.Time // when it came, or an earlier append to the same learner was last passed on
}

// IsCatchUp reports whether the append has entries that were committed before the leader sent it.
func (x *Order) IsCatchUp() bool {
	return x.count > 0 && x.append.GetIndex()+x.count <= x.append.GetCommit()
}

// To returns the learner.
func (x *Order) To() id.Replica { return id.Replica(x.append.GetTo()) }

// Encode returns the message to the relay.
func (x *Order) Encode() ([]byte, error) {
	payload := binary.AppendUvarint([]byte{wire.KindRelay}, x.hold)
	payload = binary.AppendUvarint(payload, x.count)
	payload = binary.AppendUvarint(payload, x.lastTerm)
	return proto.MarshalOptions{}.MarshalAppend(payload, withEntries(x.append, nil))
}

// DecodeOrder reads what Encode has written.
func DecodeOrder(frame api.Message, payload []byte, self id.Replica) (Order, error) {
	bad := func(why string) (Order, error) {
		return Order{}, fmt.Errorf("%w: group %s: append to be relayed from replica %d: %s", wire.ErrBadMessage, frame.Group, frame.From, why)
	}
	body := payload[1:]
	var x Order
	for _, number := range []*uint64{&x.hold, &x.count, &x.lastTerm} {
		v, n := binary.Uvarint(body)
		if n <= 0 || v > wire.MaxNumber {
			return bad("a number that makes no sense")
		}
		*number, body = v, body[n:]
	}
	m, err := raftcodec.Decode(body)
	if err != nil {
		return bad(err.Error())
	}
	x.append = m
	switch {
	case frame.To != self || m.GetTo() == uint64(self) || m.GetTo() == 0:
		return bad("not for another replica")
	case m.GetFrom() != uint64(frame.From) || frame.From == self || m.GetFrom() == m.GetTo():
		return bad("sender is not who it says")
	case m.GetType() != raftpb.MsgApp || len(m.GetEntries()) > 0:
		return bad("not an append without entries")
	case max(m.GetTerm(), m.GetIndex(), m.GetLogTerm(), m.GetCommit()) > wire.MaxNumber-x.count || x.hold > uint64(relayTimeout/time.Millisecond):
		return bad("a number that no log reaches")
	}
	return x, nil
}

// Range returns the indexes of the append's entries, of which end is exclusive.
func (x *Order) Range() (first, end uint64) {
	return x.append.GetIndex() + 1, x.append.GetIndex() + 1 + x.count
}

// Fill returns the leader's append, with the entries that the relay's log has in Range. It is nil unless those are the leader's.
func (x *Order) Fill(entries []*raftpb.Entry) *raftpb.Message {
	if uint64(len(entries)) != x.count {
		return nil
	}
	if x.count > 0 && entries[x.count-1].GetTerm() != x.lastTerm {
		return nil // they are another leader's, and not overwritten yet
	}
	return withEntries(x.append, entries)
}

// withEntries is a copy of an append with other entries.
func withEntries(m *raftpb.Message, entries []*raftpb.Entry) *raftpb.Message {
	return &raftpb.Message{
		Type: raftpb.MsgApp.Enum(), To: new(m.GetTo()), From: new(m.GetFrom()), Term: new(m.GetTerm()),
		LogTerm: new(m.GetLogTerm()), Index: new(m.GetIndex()), Commit: new(m.GetCommit()), Entries: entries,
	}
}
