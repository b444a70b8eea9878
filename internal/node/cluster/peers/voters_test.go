package peers

import (
	"slices"
	"testing"

	"github.com/copycat-replication/copycat/id"
)

func TestOlderNodesThatCouldGetAFirstVoter(t *testing.T) {
	t.Parallel()
	a, b, c, old, unknown := id.Node{1}, id.Node{2}, id.Node{3}, id.Node{4}, id.Node{5}
	levels := map[id.Node]uint32{a: listLevel, b: listLevel, c: listLevel + 1, old: listLevel - 1}
	levelOf := func(node id.Node) (uint32, bool) {
		level, known := levels[node]
		return level, known
	}
	for name, test := range map[string]struct{ picked, deferrable, want []id.Node }{
		"all are new":                    {[]id.Node{a, b}, []id.Node{a, b, c}, nil},
		"an older node is picked":        {[]id.Node{a, old}, []id.Node{a, old, b}, []id.Node{old}},
		"it may replace a silent one":    {[]id.Node{a, b, c, old}, nil, []id.Node{old}},
		"it is down, and is needed":      {[]id.Node{a, b}, []id.Node{a, b, old}, []id.Node{old}},
		"it is down, and is not needed":  {[]id.Node{a, b, c}, []id.Node{a, b, c, old}, nil},
		"the level of a node is unknown": {[]id.Node{a, b, unknown}, nil, nil},
	} {
		if got := belowListLevel(test.picked, test.deferrable, levelOf); !slices.Equal(got, test.want) {
			t.Errorf("%s: got %v, want %v", name, got, test.want)
		}
	}
}
