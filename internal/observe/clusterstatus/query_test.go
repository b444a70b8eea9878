package clusterstatus

import (
	"slices"
	"testing"
)

func TestFiltersFindWhatThePageShows(t *testing.T) {
	voter := Member{Voter: true}
	three := []Member{voter, voter, voter}
	c := Cluster{Nodes: make([]Node, 2), Structures: []Structure{
		{ID: "0", Catalog: true, State: Available, Members: three},
		{ID: "1", Name: "orders", Kind: "queue", State: Available, Members: []Member{voter, {}}},
		{ID: "2", State: Degraded, Members: three},
		{ID: "3", State: Available, Members: append([]Member{{Down: true}}, three...)},
		{ID: "4", State: Available, Members: three, StandbyMissing: true},
		{ID: "5", Name: "cats", State: Available, Members: three},
	}}
	expect := func(raw string, want, oneVoter []string) {
		t.Helper()
		q, err := ParseQuery(raw)
		status := c.ForPage(q, namedID)
		var got []string
		for _, s := range status.Structures {
			got = append(got, s.ID)
		}
		if err != nil || !slices.Equal(got, want) || !slices.Equal(status.Page.OneVoter, oneVoter) {
			t.Errorf("%s selects %v, and %v with one voter: %v", raw, got, status.Page.OneVoter, err)
		}
	}
	expect("q=cat", []string{"0", "5"}, nil)
	expect("q=The+catalog", []string{"0"}, nil)
	expect("q=Queue", []string{"1"}, []string{"1"})
	expect("problems=1", []string{"1", "2", "3", "4"}, []string{"1"})
	c.Nodes[1].NonVoting = true
	expect("problems=1", []string{"2", "3", "4"}, nil)
}
