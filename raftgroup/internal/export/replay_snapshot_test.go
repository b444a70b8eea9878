package export

import (
	"errors"
	"io"
	"testing"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/divergence"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// A new snapshot from that copy would end the dispute, and make the wrong state permanent.
func TestCopyOfADisputedSnapshotWritesNone(t *testing.T) {
	state := &grouplog.State{Digests: new(divergence.Tally)}
	state.Announced.Ref = grouplog.SnapshotRef{Index: 9, Maker: 1}
	for session := range byte(2) {
		state.Digests.Add(divergence.Vote{Session: uint64(session) + 1, Index: 9, Sum: divergence.Sum{session}}, func(uint64) bool { return true })
	}
	r := Replay{cursor: grouplog.Cursor{State: state}}
	if err := r.WriteSnapshot(io.Discard, nil); !errors.Is(err, api.ErrDiverged) {
		t.Errorf("got %v, want ErrDiverged", err)
	}
}
