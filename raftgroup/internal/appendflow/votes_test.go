package appendflow

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

func TestVoteChoosesTheFirstProbe(t *testing.T) {
	t.Parallel()
	const term, leadersEnd uint64 = 5, 10
	for name, c := range map[string]struct {
		term, end uint64
		refused   bool
		want      []raftpb.MessageType
	}{
		"a shorter log":      {term: term, end: 7, want: []raftpb.MessageType{raftpb.MsgAppResp}},
		"an equal log":       {term: term, end: leadersEnd, want: []raftpb.MessageType{raftpb.MsgHeartbeatResp}},
		"a longer log":       {term: term, end: 12, want: []raftpb.MessageType{raftpb.MsgHeartbeatResp}},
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
		withheld := ends.Withhold(probe)
		var got []raftpb.MessageType
		for _, prompt := range ends.TakePrompts() {
			got = append(got, prompt.GetType())
			isRejection := prompt.GetReject() && prompt.GetIndex() == leadersEnd && prompt.GetRejectHint() == c.end
			if prompt.GetType() == raftpb.MsgAppResp && !isRejection {
				t.Errorf("%s: Raft gets %v", name, prompt)
			}
		}
		if !slices.Equal(got, c.want) || withheld != (c.want != nil) {
			t.Errorf("%s: withheld: %t, and Raft gets %v", name, withheld, got)
		}
		if ends.Withhold(probe) || ends.Withhold(other) || len(ends.TakePrompts()) > 0 {
			t.Errorf("%s: a second append, or one to another voter, is withheld", name)
		}
	}
}
