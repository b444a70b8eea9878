package relay

import (
	"encoding/binary"
	"errors"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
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

func TestDecodeRelayed(t *testing.T) {
	t.Parallel()
	good := func() *raftpb.Message {
		return &raftpb.Message{Type: raftpb.MsgApp.Enum(), From: fixture.U64(2), To: fixture.U64(3), Term: fixture.U64(5), Index: fixture.U64(7), LogTerm: fixture.U64(4), Commit: fixture.U64(6)}
	}
	frame := api.Message{From: 2, To: 1}
	x, err := DecodeOrder(frame, relayBytes(t, 200, 9, 5, good()), 1)
	if err != nil || x.hold != 200 || x.count != 9 || x.lastTerm != 5 || !proto.Equal(x.append, good()) {
		t.Fatalf("decoded %+v, %v", x, err)
	}
	for _, c := range []struct {
		name   string
		change func(m *raftpb.Message, f *api.Message)
		hold   uint64
		count  uint64
	}{
		{"for the relay itself", func(m *raftpb.Message, _ *api.Message) { m.To = fixture.U64(1) }, 0, 1},
		{"for nobody", func(m *raftpb.Message, _ *api.Message) { m.To = nil }, 0, 1},
		{"for its sender", func(m *raftpb.Message, _ *api.Message) { m.To = fixture.U64(2) }, 0, 1},
		{"frame for another replica", func(_ *raftpb.Message, f *api.Message) { f.To = 4 }, 0, 1},
		{"sender and frame differ", func(m *raftpb.Message, _ *api.Message) { m.From = fixture.U64(4) }, 0, 1},
		{"from the relay itself", func(m *raftpb.Message, f *api.Message) { m.From, f.From = fixture.U64(1), 1 }, 0, 1},
		{"not an append", func(m *raftpb.Message, _ *api.Message) { m.Type = raftpb.MsgHeartbeat.Enum() }, 0, 1},
		{"with entries", func(m *raftpb.Message, _ *api.Message) { m.Entries = []*raftpb.Entry{fixture.Normal(8, 5, nil)} }, 0, 1},
		{"index that overflows", func(m *raftpb.Message, _ *api.Message) { m.Index = fixture.U64(wire.MaxNumber) }, 0, 1},
		{"count that overflows", func(*raftpb.Message, *api.Message) {}, 0, wire.MaxNumber},
		{"held for too long", func(*raftpb.Message, *api.Message) {}, 1 << 20, 1},
	} {
		m, f := good(), frame
		c.change(m, &f)
		if _, err := DecodeOrder(f, relayBytes(t, c.hold, c.count, 5, m), 1); !errors.Is(err, wire.ErrBadMessage) {
			t.Errorf("%s: %v", c.name, err)
		}
	}
	whole := relayBytes(t, 200, 9, 5, good())
	for n := 1; n < 4; n++ {
		if _, err := DecodeOrder(frame, whole[:n], 1); !errors.Is(err, wire.ErrBadMessage) {
			t.Errorf("cut to %d bytes: %v", n, err)
		}
	}
}

// FuzzRelayed takes bytes off the network.
func FuzzRelayed(f *testing.F) {
	f.Add(relayBytes(f, 0, 1, 1, &raftpb.Message{Type: raftpb.MsgApp.Enum(), From: fixture.U64(2), To: fixture.U64(3), Term: fixture.U64(1)}))
	f.Fuzz(func(t *testing.T, data []byte) {
		if len(data) == 0 {
			return
		}
		x, err := DecodeOrder(api.Message{From: 2, To: 1}, data, 1)
		if err == nil && (x.append.GetTo() == 1 || x.append.GetIndex()+x.count > wire.MaxNumber) {
			t.Errorf("accepted %+v", x)
		}
	})
}
