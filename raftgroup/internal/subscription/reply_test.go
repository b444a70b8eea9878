package subscription

import (
	"errors"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// TestResultBehindOneThatASnapshotTook: two calls wait, and of both it is only known that they are
// committed by some later entry. The first change came with a snapshot. The second is applied here, and has a result.
func TestResultBehindOneThatASnapshotTook(t *testing.T) {
	t.Parallel()
	const session, later = 1, 50
	open := grouplog.EncodeRecord(grouplog.KindSessionOpen, &grouppb.SessionOpen{Nonce: make([]byte, 16), Node: make([]byte, 16)})
	batch := func(number uint64) []byte {
		return grouplog.EncodeBatch(nil, session, number, 0, []grouplog.Item{{Payload: []byte("x")}})
	}
	c := grouplog.Cursor{State: grouplog.NewState(id.Group{}, map[id.Replica]id.Node{1: {1}}, grouplog.Options{})}
	var last grouplog.Delivery
	var err error
	for i, data := range [][]byte{open, batch(1), batch(2)} {
		if last, err = c.Apply(&raftpb.Entry{Index: new(uint64(i + 1)), Term: new(uint64(1)), Data: data}); err != nil {
			t.Fatal(err)
		}
	}
	var w applyWaiters
	first, second := &reply{session: session, number: 1}, &reply{session: session, number: 2}
	for _, r := range []*reply{first, second} {
		r.index, r.done = later, make(chan struct{})
		w.committed(r)
	}
	w.advance(3, &last, []any{"result"})
	w.advance(later, nil, nil)
	if !errors.Is(first.err, api.ErrNoResult) || second.err != nil || second.result != "result" {
		t.Errorf("first: %v; second: %v, %v", first.err, second.result, second.err)
	}
}
