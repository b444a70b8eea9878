package promotion

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/cluster/peers"
)

// summary prints the first byte of each ID.
func (r rollCall) summary() string {
	first := func(nodes []gossip.Node) (numbers []int) {
		for _, o := range nodes {
			numbers = append(numbers, int(o.ID[0]))
		}
		return numbers
	}
	text := fmt.Sprint("here ", first(r.nodes), " answering ", first(r.answering), " silent ", len(r.silent), " sites ", r.otherSites, " down")
	for _, node := range r.down {
		text += fmt.Sprint(" ", node[0])
	}
	for _, u := range r.unusable {
		text += fmt.Sprint(map[bool]string{true: " doubt ", false: " runs "}[u.InDoubt], u.Node[0])
	}
	return text
}

func TestRollCall(t *testing.T) {
	t.Parallel()
	self, far, unrecorded := gossip.Node{ID: id.Node{1}, Alive: true}, id.Node{9}, id.Node{5}
	voter, client := gossip.Node{ID: id.Node{2}, Alive: true}, gossip.Node{ID: id.Node{2}, Alive: true, NonVoting: true}
	doubt, runs := answer{Unusable: []unusable{{Node: far, InDoubt: true}}}, answer{Unusable: []unusable{{Node: far}}}
	failed, sites := answer{err: io.EOF}, answer{OtherSites: []string{"c", "a"}}
	for name, c := range map[string]struct {
		neighbor    gossip.Node
		own, theirs answer
		want        string
	}{
		"lost":                    {voter, answer{}, answer{}, "here [1 2] answering [] silent 0 sites [] down 9"},
		"one node reaches it":     {voter, runs, answer{Reached: []id.Node{far}}, "here [1 2] answering [9] silent 0 sites [] down"},
		"one node doubts":         {voter, answer{}, doubt, "here [1 2] answering [] silent 0 sites [] down 9 doubt 9"},
		"evidence, then a doubt":  {voter, runs, doubt, "here [1 2] answering [] silent 0 sites [] down 9 runs 9"},
		"a doubt, then evidence":  {voter, doubt, runs, "here [1 2] answering [] silent 0 sites [] down 9 runs 9"},
		"a silent voter":          {voter, answer{Neighbors: []id.Node{voter.ID}}, failed, "here [1] answering [] silent 1 sites [] down 2 9"},
		"an outdated voter":       {voter, answer{}, failed, "here [1] answering [] silent 0 sites [] down 2 9"},
		"a voter is written off":  {gossip.Node{ID: voter.ID}, answer{}, failed, "here [1] answering [] silent 0 sites [] down 9"},
		"a silent client":         {client, answer{}, failed, "here [1] answering [] silent 0 sites [] down 9"},
		"only in another roster":  {voter, answer{}, answer{Neighbors: []id.Node{unrecorded}}, "here [1 2] answering [] silent 1 sites [] down 5 9"},
		"voters count the sites":  {voter, sites, sites, "here [1 2] answering [] silent 0 sites [a c] down 9"},
		"a client counts no site": {client, answer{}, sites, "here [1 2] answering [] silent 0 sites [] down 9"},
	} {
		r := callRoll([]gossip.Node{self, c.neighbor}, []gossip.Node{{ID: far}}, []answer{c.own, c.theirs}, func(n id.Node) bool { return n != unrecorded })
		if got := r.summary(); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestNodesThatKeepAVoteComeFirst(t *testing.T) {
	t.Parallel()
	here := []gossip.Node{{ID: id.Node{1}, NonVoting: true}, {ID: id.Node{2}, Drained: true}, {ID: id.Node{3}}, {ID: id.Node{4}, NonVoting: true}}
	if r := callRoll(here, nil, make([]answer, 4), nil); !slices.EqualFunc(r.nodes, []byte{3, 1, 2, 4}, func(o gossip.Node, b byte) bool { return o.ID[0] == b }) {
		t.Errorf("got %s", r.summary())
	}
}

func TestOnlyClientsOfThePrimarySiteCount(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		node    gossip.Node
		primary string
		counts  bool
	}{
		"a voter":                 {gossip.Node{DataCenter: "c"}, "a", true},
		"a client in the primary": {gossip.Node{DataCenter: "a", NonVoting: true}, "a", true},
		"a client elsewhere":      {gossip.Node{DataCenter: "c", NonVoting: true}, "a", false},
		"this is the primary":     {gossip.Node{DataCenter: "a", NonVoting: true}, "b", false},
	} {
		r := rollCall{answering: []gossip.Node{c.node}, unusable: []unusable{{Node: c.node.ID}}}
		r.ignoreClients([]gossip.Node{c.node}, c.primary)
		if (len(r.answering) == 1) != c.counts || (len(r.unusable) == 1) != c.counts {
			t.Errorf("%s: got %s", name, r.summary())
		}
	}
}

func TestSplitOmitsOnlyNodesThatNobodyAwaits(t *testing.T) {
	t.Parallel()
	s := &Service{Peers: &peers.View{DataCenter: "b"}}
	var r rollCall
	r.nodes, r.answering = s.split([]gossip.Node{
		{ID: id.Node{5}, DataCenter: "a"}, {ID: id.Node{4}, DataCenter: "a", Left: true}, {ID: id.Node{3}, DataCenter: "a", NonVoting: true},
		{ID: id.Node{2}, DataCenter: "a", NonVoting: true, Alive: true}, {ID: id.Node{1}, DataCenter: "B"},
	})
	if got := r.summary(); !strings.HasPrefix(got, "here [1] answering [2 5] ") {
		t.Errorf("got %s", got)
	}
}
