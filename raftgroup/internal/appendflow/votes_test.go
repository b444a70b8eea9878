package appendflow

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

func TestVoteChoosesTheFirstProbe(t *testing.T) {
	t.Parallel()
	const term, leadersEnd uint64 = 5, 10
	for name, c := range map[string]struct {
		term, end uint64
		refused   bool
		want      bool
	}{
		"a shorter log":      {term: term, end: 7, want: true},
		"an equal log":       {term: term, end: leadersEnd},
		"a longer log":       {term: term, end: 12},
		"an older build":     {term: term},
		"a refusal":          {term: term, end: 7, refused: true},
		"an earlier attempt": {term: term - 1, end: 7},
	} {
		vote := &raftpb.Message{Type: raftpb.MsgVoteResp.Enum(), From: new(follower), Term: &c.term, Reject: &c.refused}
		TellLogEnd(vote, c.end)
		var ends LogEnds
		ends.OnVote(vote)
		probe, other := appendTo(follower, leadersEnd), appendTo(otherFollower, leadersEnd)
		probe.Term, other.Term = new(term), new(term)
		got := ends.Rejection(probe)
		if (got != nil) != c.want || c.want && (!got.GetReject() || got.GetIndex() != leadersEnd || got.GetRejectHint() != c.end) {
			t.Errorf("%s: got %v", name, got)
		}
		if ends.Rejection(probe) != nil || ends.Rejection(other) != nil {
			t.Errorf("%s: a second append, or one to another voter, is withheld", name)
		}
	}
}
