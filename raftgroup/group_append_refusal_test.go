package raftgroup

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

// TestAppendsWithoutEntriesDiffer: the log store knows an update that it has refused by what that points to.
// A snapshot's frame that passed for the vote before it would let later appends overtake that.
func TestAppendsWithoutEntriesDiffer(t *testing.T) {
	t.Parallel()
	g := &Group{host: &Host{}, hardState: &raftpb.HardState{Term: u64(2), Vote: u64(3)}}
	for range 2 {
		g.hardDirty = true
		g.queueAppend(&pendingAppend{})
	}
	vote, frame := g.appends[0].updates[0].HardState, g.appends[1].updates[0].HardState
	if vote == frame || vote.GetVote() != 3 || frame.GetVote() != 3 {
		t.Errorf("%p: %v, and %p: %v", vote, vote, frame, frame)
	}
}
