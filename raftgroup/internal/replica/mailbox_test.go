package replica

import (
	"errors"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// TestMailboxIsBounded: whatever another replica says, what waits for a step that
// does not come is bounded, also in number.
func TestMailboxIsBounded(t *testing.T) {
	t.Parallel()
	quiet, err := (&grouppb.Quiet{Kind: grouppb.Quiet_WAKE}).Marshal()
	if err != nil {
		t.Fatal(err)
	}
	for name, payload := range map[string][]byte{
		"the word that it was removed": {wire.KindRemovedNotice},
		"a word of rest":               append([]byte{wire.KindQuiet}, quiet...),
		"a report":                     {wire.KindSnapshotReport},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := bareRuntime(hostenv.Config{})
			g := &Replica{host: h, self: 1}
			const most = maxMailboxBytes / 64
			for n := 0; ; n++ {
				err := g.Receive(id.Node{2}, api.Message{From: 2, To: 1, Payload: payload})
				if errors.Is(err, api.ErrBusy) {
					break
				}
				if err != nil {
					t.Fatal(err)
				}
				if n > most {
					t.Fatalf("%d messages wait", n)
				}
			}
			if !g.call(func() {}) {
				t.Error("a call of this host's own does not get in")
			}
		})
	}
}

// TestBulkLeavesRoomForWhatIsUrgent: a mailbox that is full of forwarded proposals
// takes acknowledgements and heartbeats still, also these up to a bound.
func TestBulkLeavesRoomForWhatIsUrgent(t *testing.T) {
	t.Parallel()
	h := bareRuntime(hostenv.Config{})
	g := &Replica{host: h, self: 1}
	fill := func(m *raftpb.Message, most int) (n int) {
		t.Helper()
		body, err := proto.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		for ; n <= most; n++ {
			err := g.Receive(id.Node{2}, api.Message{From: 2, To: 1, Payload: append([]byte{wire.KindRaft}, body...)})
			if errors.Is(err, api.ErrBusy) {
				return n
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		t.Fatalf("%d messages wait", n)
		return n
	}
	data := grouplog.EncodeBatch(nil, 1, 1, 1, []grouplog.Item{{Payload: make([]byte, 1<<20)}})
	fill(&raftpb.Message{Type: raftpb.MsgProp.Enum(), From: fixture.U64(2), To: fixture.U64(1), Entries: []*raftpb.Entry{{Data: data}}}, 100)
	if n := fill(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: fixture.U64(2), To: fixture.U64(1), Term: fixture.U64(1)}, maxMailboxBytes/64); n < 1000 {
		t.Errorf("%d heartbeats find room", n)
	}
}

// TestWakeUpDuringAStep: somebody wakes a group while it is being stepped, after
// the step has looked. The group stands in the line once more; if it waited for
// the next tick instead, a commit would take 100 ms now and then.
func TestWakeUpDuringAStep(t *testing.T) {
	t.Parallel()
	h := bareRuntime(hostenv.Config{Clock: fixture.FixedClock{}})
	g := &Replica{host: h}
	steps := 0
	g.call(func() { steps++; g.schedule(); g.schedule() })
	for h.Step() {
		steps++
	}
	if steps != 3 { // the call, its step, and one more step
		t.Fatalf("%d, want 3", steps)
	}
	g.schedule()
	if !h.Step() || h.Step() {
		t.Fatal("a wake-up at rest is not one step")
	}
}
