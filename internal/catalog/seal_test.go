package catalog

import (
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// Release 0.10 drops the list of data centers from a record. The third voter must still count as deferred then,
// or its node would never create it.
func TestSealHoldsWithoutTheList(t *testing.T) {
	t.Parallel()
	third := id.Node{3}
	g := api.Genesis{
		Group: id.Group{Structure: id.Structure{1}}, Token: api.Token{1},
		Members: map[id.Replica]id.Node{1: {1}, 2: {2}, deferredReplica: third},
		Options: api.Options{VoterDataCenters: []string{"a", "b", "c"}},
	}
	token, err := seal(g)
	if err != nil {
		t.Fatal(err)
	}
	if g.Token = token; !defersTo(g, third) {
		t.Error("the seal does not hold with the list")
	}
	if g.Options.VoterDataCenters = nil; !defersTo(g, third) {
		t.Error("the seal does not hold once the list is dropped")
	}
}
