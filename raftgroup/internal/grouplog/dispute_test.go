package grouplog

import (
	"testing"

	"github.com/copycat-replication/copycat/raftgroup/internal/divergence"
)

func TestDisputeOutlastsItsRound(t *testing.T) {
	for digests, want := range map[string]bool{"ab": true, "abb": true, "aba": false, "aaa": false} {
		var dispute Dispute
		s := &State{Digests: new(divergence.Tally)}
		s.Announced.Ref = SnapshotRef{Index: 9, Maker: 1}
		vote := func(session, index uint64, digest byte) {
			s.Digests.Add(divergence.Vote{Session: session, Index: index, Sum: divergence.Sum{digest}}, func(uint64) bool { return true })
			dispute.Follow(s)
		}
		for i := range digests {
			vote(uint64(i)+1, 9, digests[i])
		}
		for round := range uint64(divergence.Rounds) {
			vote(2, 10+round, 'c')
		}
		if s.IsSnapshotDisputed() || dispute.Holds(s) != want {
			t.Errorf("%s: the state is disputed: %t; the dispute holds: %t", digests, s.IsSnapshotDisputed(), dispute.Holds(s))
		}
		if s.Announced.Ref.Index = 20; dispute.Holds(s) {
			t.Errorf("%s: the next snapshot is disputed too", digests)
		}
	}
}
