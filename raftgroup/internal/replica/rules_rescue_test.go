package replica

import (
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// Nodes 1 to 3 vote, and node 1 leads. Each node has a sign: it stays (-), stays and runs an older release (o),
// stops (+), is down (x), is down and awaited (r), or has not answered (?).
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
		{"an older leader moves nothing", "o++--", 3, NeedInVain},
		{"an older node can take a vote", "-++oo", 3, NeedMoves},
	} {
		s := newScene(t, layout{sites: "aaaaa", voters: 3})
		ask := NeedsNode{Answers: map[id.Node]api.Presence{}, Older: map[id.Node]bool{}, Awaited: strings.Count(c.answers, "r")}
		for i, sign := range c.answers {
			node := s.node(i + 1).id
			if sign != '?' {
				ask.Answers[node] = map[rune]api.Presence{'+': api.Stops, 'x': api.Down, 'r': api.Down}[sign]
			}
			ask.Older[node] = sign == 'o'
		}
		got := Need(-1)
		s.must(s.inStep(s.node(c.asker), func(g *Replica) { ask.serve(g, func(need Need, _ error) { got = need }) }))
		if got != c.want {
			t.Errorf("%s: the need is %d, want %d", c.name, got, c.want)
		}
	}
}
