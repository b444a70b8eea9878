package appendflow

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

const follower, otherFollower uint64 = 2, 3

// appendTo returns an append that follows an index, with an entry of each size.
func appendTo(to, after uint64, sizes ...int) *raftpb.Message {
	m := &raftpb.Message{Type: raftpb.MsgApp.Enum(), To: &to, Index: &after}
	for i, size := range sizes {
		m.Entries = append(m.Entries, &raftpb.Entry{Index: new(after + 1 + uint64(i)), Data: make([]byte, size)})
	}
	return m
}

func streamingAt(next uint64) tracker.Progress {
	return tracker.Progress{State: tracker.StateReplicate, Next: next}
}

func alwaysRoom(int, bool) bool { return true }

func expectRange(t *testing.T, b *Backlogs, wantNext, wantLast uint64) {
	t.Helper()
	if next, last, ok := b.Take(follower, alwaysRoom); !ok || next != wantNext || last != wantLast {
		t.Errorf("took %d to %d (%t), want %d to %d", next, last, ok, wantNext, wantLast)
	}
	if b.Has(follower) {
		t.Error("the range would be sent twice")
	}
}

func TestAppendsWaitBehindAFullQueue(t *testing.T) {
	t.Parallel()
	var b Backlogs
	if b.Follow(appendTo(follower, 10, 1, 1)) || !b.IsEmpty() {
		t.Fatal("an append waits although no queue was full")
	}
	b.OnQueueFull(appendTo(follower, 10, 1, 1))
	if !b.Follow(appendTo(follower, 12, 1)) || !b.Follow(appendTo(follower, 13)) {
		t.Error("an append overtakes the backlog, which the follower would take for a gap")
	}
	if b.Follow(appendTo(otherFollower, 13, 1)) {
		t.Error("an append waits behind another follower's backlog")
	}
	b.OnAck(follower, 11) // matters only after a refusal
	expectRange(t, &b, 11, 13)
}

func TestBacklogEndsWhenRaftResumesElsewhere(t *testing.T) {
	t.Parallel()
	for _, after := range []uint64{10, 13} {
		var b Backlogs
		b.OnQueueFull(appendTo(follower, 10, 1, 1))
		if b.Follow(appendTo(follower, after, 1)) || !b.IsEmpty() {
			t.Errorf("entries 11 and 12 still wait after an append that follows %d", after)
		}
	}
}

func TestRefusedEntriesWaitForTheFollowersDisk(t *testing.T) {
	t.Parallel()
	var b Backlogs
	b.OnRefused(follower, 10, streamingAt(16))
	b.OnRefused(follower, 12, streamingAt(16)) // of an append that was already in flight
	if !b.Follow(appendTo(follower, 15, 1)) {
		t.Error("further entries are sent to a follower that would drop them")
	}
	if b.Follow(appendTo(follower, 16)) {
		t.Error("an empty append waits, so the follower cannot report its gap")
	}
	b.OnAck(follower, 9)
	if _, _, ok := b.Take(follower, alwaysRoom); ok {
		t.Fatal("entries are sent again before the follower has written entry 10")
	}
	b.OnAck(follower, 10)
	expectRange(t, &b, 11, 16)
}

func TestAcknowledgedEntriesLeaveARefusedRange(t *testing.T) {
	t.Parallel()
	var b Backlogs
	b.OnRefused(follower, 10, streamingAt(16))
	b.OnAck(follower, 12)
	expectRange(t, &b, 13, 15)
}

func TestOutdatedRefusalIsIgnored(t *testing.T) {
	t.Parallel()
	var b Backlogs
	b.OnRefused(follower, 10, tracker.Progress{State: tracker.StateProbe, Next: 16})
	b.OnRefused(otherFollower, 10, streamingAt(11))
	if !b.IsEmpty() {
		t.Errorf("entries wait for %v, although Raft sends them again by itself", b.Followers())
	}
}

func TestRangeIsTakenAgainOnlyIfItsFirstAppendFits(t *testing.T) {
	t.Parallel()
	var b Backlogs
	b.PutBack(follower, 12, 15, 1000, true)
	_, _, ok := b.Take(follower, func(size int, patient bool) bool {
		if size != 1000 || !patient {
			t.Errorf("asked for %d bytes, patient: %t", size, patient)
		}
		return false
	})
	if ok {
		t.Fatal("the log would be read for a queue that is still full")
	}
	expectRange(t, &b, 12, 15)
}

// The simulator replays a seed only if the order is fixed.
func TestFollowersAreSorted(t *testing.T) {
	t.Parallel()
	var b Backlogs
	for _, to := range []uint64{5, 2, 9, 3, 7} {
		b.OnQueueFull(appendTo(to, 10, 1))
	}
	if got := b.Followers(); !slices.Equal(got, []uint64{2, 3, 5, 7, 9}) {
		t.Errorf("got %v", got)
	}
}
