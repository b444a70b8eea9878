package majority

import (
	"maps"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/quorum"
)

// Every configuration of up to five replicas, with every set of votes, has the result that Raft gives it.
func TestAgreesWithRaft(t *testing.T) {
	const replicas = 5
	set := func(bits int) quorum.MajorityConfig {
		voters := quorum.MajorityConfig{}
		for r := range uint64(replicas) {
			if bits>>r&1 == 1 {
				voters[r] = struct{}{}
			}
		}
		return voters
	}
	for yes := range 1 << replicas {
		votes := make(map[uint64]bool)
		for r := range set(yes) {
			votes[r] = true
		}
		for in := range 1 << replicas {
			incoming := set(in)
			want := in != 0 && incoming.VoteResult(votes) == quorum.VoteWon // Raft lets an empty set win
			if got := Among(slices.Collect(maps.Keys(incoming)), func(r uint64) bool { return votes[r] }); got != want {
				t.Fatalf("votes %05b of %05b: got %t", yes, in, got)
			}
			for out := range 1 << replicas {
				want := in != 0 && quorum.JointConfig{incoming, set(out)}.VoteResult(votes) == quorum.VoteWon
				if got := Joint(incoming, set(out), func(r uint64, _ struct{}) bool { return votes[r] }); got != want {
					t.Fatalf("votes %05b of %05b and %05b: got %t", yes, in, out, got)
				}
			}
		}
	}
}
