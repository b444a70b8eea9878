package peers

import (
	"slices"
	"testing"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/placement"
)

func TestScores(t *testing.T) {
	nodes := []gossip.Node{{ID: id.Node{1}, DataCenter: "a"}, {ID: id.Node{2}, DataCenter: "b"}, {ID: id.Node{3}}}
	for name, c := range map[string]struct {
		primary string
		opt     placement.Options
		want    []int
	}{
		"no preference":               {"", placement.Options{}, []int{0, 0, 0}},
		"another spelling":            {"", placement.Options{PreferredDataCenter: "B"}, []int{0, 1, 0}},
		"the primary site":            {"a", placement.Options{}, []int{1, 0, 0}},
		"the structure's comes first": {"a", placement.Options{PreferredDataCenter: "b"}, []int{0, 1, 0}},
		"pins exclude the primary":    {"a", placement.Options{PinnedDataCenters: []string{"b"}}, []int{0, 0, 0}},
		"a list":                      {"", placement.Options{VoterDataCenters: []string{"b", "a"}}, []int{1, 2, 0}},
		"the primary before a list":   {"a", placement.Options{VoterDataCenters: []string{"b", "a"}}, []int{3, 2, 0}},
	} {
		var got []int
		scores := Preference{Primary: c.primary}.Scores(c.opt, nodes)
		for _, n := range nodes {
			got = append(got, scores[n.ID])
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: the scores are %v, want %v", name, got, c.want)
		}
	}
}
