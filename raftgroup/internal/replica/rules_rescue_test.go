package replica

import (
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/liveness"
)

// Nodes 1 to 3 vote, and node 1 leads. Each node has a sign: it stays (-), stops (+), stops and waits (w),
// is down (x), is down and awaited (r), or has not answered (?).
func TestNodeThatStopsWaitsOnlyForWhatCanHelp(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, answers string
		asker         int
		want          Need
	}{
		{"a majority stays", "--+??", 3, NeedNone},
		{"the leader restarts", "+--??", 1, NeedNone},
		{"a voter may still answer", "-?+--", 3, NeedAnswers},
		{"a voter may still answer, and no node could take a vote", "-?+++", 3, NeedAnswers},
		{"nobody has answered", "+????", 1, NeedAnswers},
		{"two voters stop", "-++-+", 3, NeedMoves},
		{"one stops beside one that is down", "-x+-+", 3, NeedMoves},
		{"the leader is down", "x-+-+", 3, NeedMoves},
		{"a learner may be about to vote", "-++-+", 5, NeedMoves},
		{"only nodes that have not answered could take a vote", "-++??", 3, NeedAnswers},
		{"no node could take a vote", "-++x+", 3, NeedInVain},
		{"a learner has no vote to lose", "-++x+", 5, NeedNone},
		{"a voter may be restarting", "-r+++", 3, NeedAnswers},
		{"all stop beside voters that have crashed", "rr+++", 3, NeedInVain},
		{"all stop", "+++++", 1, NeedInVain},
		{"the quorum is gone already", "xx+--", 3, NeedInVain},
		{"a node that has not answered might take a copy", "+++?+", 3, NeedAnswers},
		{"a learner does not wait for a copy", "+++-+", 5, NeedNone},
		{"a follower leaves once the leader has seen the copy", "++++-", 3, NeedInVain},
		{"a follower stays while the leader waits for the copy", "w+++-", 3, NeedAnswers},
	} {
		s := newScene(t, layout{sites: "aaaaa", voters: 3})
		ask := NeedsNode{Answers: map[id.Node]api.Presence{}, Awaited: strings.Count(c.answers, "r")}
		for i, sign := range c.answers {
			node := s.node(i + 1).id
			ask.Answers[node] = map[rune]api.Presence{'-': api.Stays, '+': api.Stops, 'w': api.Stops, 'x': api.Down, 'r': api.Down}[sign]
		}
		got := Need(-1)
		s.must(s.inStep(s.node(c.asker), func(g *Replica) {
			g.host.Exits.Note(liveness.ExitReport{From: s.node(1).id, Waits: c.answers[0] == 'w'}, g.now)
			ask.serve(g, func(need Need, _ error) { got = need })
		}))
		if got != c.want {
			t.Errorf("%s: the need is %d, want %d", c.name, got, c.want)
		}
	}
}
