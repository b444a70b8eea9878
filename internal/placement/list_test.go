package placement

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/copycat-replication/copycat/id"
)

// lettered makes a node for each letter, in the data center of that name. A capital letter is a newcomer.
func lettered(letters string) (nodes []Node) {
	for i, letter := range strings.Split(letters, "") {
		center := strings.ToLower(letter)
		nodes = append(nodes, Node{ID: nodeID(i + 1), DataCenter: center, Newcomer: letter != center})
	}
	return nodes
}

func centersOf(of []id.Node, nodes []Node) (letters string) {
	for _, n := range of {
		letters += byID(nodes)[n].DataCenter
	}
	return letters
}

func TestListOrdersTheVoters(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		nodes, list, want string
		opt               Options
	}{
		"the first three":                    {nodes: "abcde", list: "dbea", want: "dbe"},
		"a lost one is skipped":              {nodes: "acde", list: "dbea", want: "dea"},
		"names are compared without case":    {nodes: "abcde", list: "DBE", want: "dbe"},
		"the spread comes first":             {nodes: "aaabc", list: "ab", want: "abc"},
		"second votes follow the list":       {nodes: "aabbcc", list: "cab", want: "cabca", opt: Options{Voters: 5}},
		"pins restrict":                      {nodes: "abcde", list: "edcb", want: "cba", opt: Options{PinnedDataCenters: []string{"a", "b", "c"}}},
		"the preferred one has a vote":       {nodes: "abcde", list: "bcd", want: "ebc", opt: Options{PreferredDataCenter: "e"}},
		"a majority is on established nodes": {nodes: "ABcde", list: "abcd", want: "cda"},
		"confined voters":                    {nodes: "aabbccdd", list: "db", want: "dbd", opt: Options{DataCenters: 2}},
		"one voter":                          {nodes: "abc", list: "b", want: "b", opt: Options{Voters: 1}},
	} {
		nodes := lettered(c.nodes)
		c.opt.VoterDataCenters = strings.Split(c.list, "")
		for s := range uint64(20) {
			if got := centersOf(Choose(structureID(s), nodes, c.opt).Voters, nodes); got != c.want {
				t.Fatalf("%s: voters in %s, want %s", name, got, c.want)
			}
		}
	}
}

func TestListOutranksTheCreator(t *testing.T) {
	t.Parallel()
	nodes := lettered("aabbccdd")
	for s := range uint64(20) {
		for creator, want := range map[int]string{7: "abc", 1: "abc", 3: "bac"} {
			first := CandidatesFor(nodes[creator], structureID(s), nodes, Options{VoterDataCenters: []string{"a", "b", "c"}}, nil)[:3]
			if got := centersOf(first, nodes); got != want || creator != 7 && first[0] != nodes[creator].ID {
				t.Fatalf("created on %v: the first voters are %v in %s, want %s", nodes[creator], first, got, want)
			}
		}
	}
}

func drawList(rt *rapid.T) []string {
	return rapid.SliceOfNDistinct(rapid.SampledFrom(strings.Split("ABCDEF", "")), 1, 6, rapid.ID).Draw(rt, "list")
}

func countCenters(nodes []Node) int {
	centers := make(map[string]bool)
	for _, n := range nodes {
		centers[n.DataCenter] = true
	}
	return len(centers)
}

func TestListHasNoEffectInTwoDataCenters(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		s, opt, nodes := drawStructure(rt), drawOptions(rt), drawNodes(rt, 2, 8)
		for i := range nodes {
			nodes[i].DataCenter = string(rune('A' + i%2))
		}
		listed := opt
		listed.VoterDataCenters = drawList(rt)
		if with, without := CandidatesFor(nodes[0], s, nodes, listed, nil), CandidatesFor(nodes[0], s, nodes, opt, nil); !reflect.DeepEqual(with, without) {
			rt.Fatalf("with the list %v, without it %v", with, without)
		}
	})
}

func TestListCostsNoSpreadAndMovesLittle(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		s, plain, nodes, joiner := drawStructure(rt), drawOptions(rt), drawNodes(rt, 0, 16), drawNode(rt, 100)
		opt, all := plain, append(slices.Clone(nodes), joiner)
		opt.VoterDataCenters = drawList(rt)
		before, after := Choose(s, nodes, opt).Voters, Choose(s, all, opt).Voters
		if with, without := SpreadOf(after, all), SpreadOf(Choose(s, all, plain).Voters, all); with.PairsInDataCenter != without.PairsInDataCenter {
			rt.Fatalf("the spread is %+v with the list, and %+v without", with, without)
		}
		if (countCenters(nodes) == 2) != (countCenters(all) == 2) {
			return
		}
		came, went := minus(after, before), minus(before, after)
		if len(minus(came, []id.Node{joiner.ID})) > 0 || len(went) > len(came) {
			rt.Fatalf("with one node more, voters came on %v and went from %v", came, went)
		}
	})
}

func TestListedSkipsWhatPinsExclude(t *testing.T) {
	t.Parallel()
	opt := Options{VoterDataCenters: []string{"c", "a", "b"}, PinnedDataCenters: []string{"a", "b", "d"}}
	if got, want := opt.Listed(lettered("abcd")), map[id.Node]int{nodeID(1): 2, nodeID(2): 1}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
