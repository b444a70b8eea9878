package cadence

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
)

// TestNeedlessHeartbeats: a heartbeat is left out for one tick after its follower
// has acknowledged something new, and never if it carries a read.
func TestNeedlessHeartbeats(t *testing.T) {
	t.Parallel()
	var b heartbeatFilter
	to := func(r uint64) *raftpb.Message {
		return &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), To: fixture.U64(r)}
	}
	read := to(2)
	read.Context = make([]byte, 8)
	expect := func(when string, two, three bool) {
		t.Helper()
		if b.isRedundant(to(2)) != two || b.isRedundant(to(3)) != three || b.isRedundant(read) {
			t.Fatalf("%s: left out for 2: %v, for 3: %v, with a read: %v; want %v, %v, false", when, b.isRedundant(to(2)), b.isRedundant(to(3)), b.isRedundant(read), two, three)
		}
		b.tick()
	}
	expect("nothing was acknowledged", false, false)
	b.noteAck(2, 7)
	expect("the first acknowledgement may be an old one", false, false)
	b.noteAck(2, 8)
	expect("one follower has acknowledged", true, false)
	expect("a tick later", false, false)
	b.noteAck(2, 8)
	expect("a repetition", false, false)
	b.noteAck(3, 5)
	b.noteAck(2, 9)
	b.noteAck(3, 9)
	pausing := to(2)
	pausing.Index = fixture.U64(20)
	if b.isRedundant(pausing) {
		t.Error("left out before a pause, although the last append is from before the last one")
	}
	expect("both have", true, true)
	for r := range uint64(2 * maxFollowerAcks) {
		b.noteAck(100+r, 1)
		b.noteAck(100+r, 2)
	}
	if len(b.followers) != maxFollowerAcks || b.isRedundant(to(100+2*maxFollowerAcks-1)) {
		t.Errorf("%d followers are remembered", len(b.followers))
	}
}
