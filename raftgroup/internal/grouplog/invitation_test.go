package grouplog

import (
	"bytes"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
)

// Older builds drop the field. Their applied state must be the same, and no request may remain in it.
func TestInvitationLeavesTheStateAlone(t *testing.T) {
	node := id.Node{1}
	deliver := func(invited uint64) (Delivery, *State) {
		c := Cursor{State: NewState(id.Group{}, map[id.Replica]id.Node{1: node}, Options{}), Session: 1}
		var d Delivery
		for _, data := range [][]byte{
			EncodeRecord(KindSessionOpen, &grouppb.SessionOpen{Node: node[:]}),
			EncodeRecord(KindSnapshotRequest, &grouppb.SnapshotRequest{Invited: invited}),
		} {
			var err error
			if d, err = c.Apply(&raftpb.Entry{Index: new(c.State.Index + 1), Term: new(uint64(1)), Data: data}); err != nil {
				t.Fatal(err)
			}
		}
		return d, c.State
	}
	_, older := deliver(0)
	d, state := deliver(1)
	if d.Invited != 1 || d.Kind != DeliverNothing || state.Request != nil || !bytes.Equal(state.Encode(), older.Encode()) {
		t.Errorf("the invitation delivers %+v, and leaves the state %+v", d, state)
	}
	if d, _ := deliver(7); d.Invited != 0 {
		t.Error("a session that is not live is invited")
	}
}
