package replica

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

// TestWhatALeaderWithoutRoomTakes: of what others forward, the batch with a session's next number, and records.
// Gaps and duplicates would only make the queue for its disk longer.
func TestWhatALeaderWithoutRoomTakes(t *testing.T) {
	t.Parallel()
	g := &Replica{host: bareRuntime(hostenv.Config{MaxUnwritten: 100}), leaderState: new(leaderState), state: fixture.NewTestState()}
	g.state.Sessions.Live = map[uint64]*grouplog.Session{5: {ID: 5, Last: 10}}
	batch := func(first uint64) []byte { return grouplog.EncodeBatch(nil, 5, first, 0, fixture.Items("a", "b")) }
	takes := func(data []byte) bool {
		return g.leader.takesForwarded(g, &raftpb.Message{Entries: []*raftpb.Entry{{Data: data}}})
	}
	if g.disk.count(200, g.host.unwritten); !takes(batch(12)) {
		t.Error("with room, a batch is dropped")
	}
	g.disk.count(1, g.host.unwritten)
	for first, want := range map[uint64]bool{9: false, 10: true, 11: true, 12: false} {
		if got := takes(batch(first)); got != want {
			t.Errorf("numbers %d and %d behind 10: taken %t", first, first+1, got)
		}
	}
	if !takes(grouplog.EncodeRecord(grouplog.KindSessionClose, &grouppb.SessionClose{Session: 5})) {
		t.Error("a record is dropped")
	}
}

// TestMailCountsAsUnwritten: appends that lie in mailboxes take the room of others, and a replica that is
// removed gives it back.
func TestMailCountsAsUnwritten(t *testing.T) {
	t.Parallel()
	h := bareRuntime(hostenv.Config{MaxUnwritten: 100})
	g, other := &Replica{host: h}, &Replica{host: h}
	g.restoreActiveState()
	g.mailbox.scheduled = true // it waits for a worker
	if !g.post(event{size: 401}) || other.disk.hasRoom(h.unwritten) {
		t.Errorf("there is room beside %d bytes", h.unwritten.Load())
	}
	if g.mailbox.drain(h.unwritten); h.unwritten.Load() != 0 {
		t.Errorf("%d bytes are still counted", h.unwritten.Load())
	}
}
