package promotion

import (
	"context"
	"encoding/json"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/transport"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

func TestWhatEndsTheWait(t *testing.T) {
	t.Parallel()
	var (
		silentFar  = witness{incarnations{err: context.DeadlineExceeded}, true}
		refusedFar = witness{incarnations{err: transport.ErrRefused}, true}
		waitingFar = witness{incarnations{Informed: false}, true}

		silent     = witness{incarnations: incarnations{err: context.DeadlineExceeded}}
		unsure     = witness{incarnations: incarnations{Informed: false}}
		sure       = witness{incarnations: incarnations{Informed: true}}
		withQuorum = witness{incarnations: incarnations{Quorum: true}}
	)
	for name, c := range map[string]struct {
		witnesses []witness
		want      finding
	}{
		"nobody answers":                     {[]witness{silent, silentFar}, uninformed},
		"the other site answers":             {[]witness{unsure, silentFar, waitingFar}, informed},
		"a neighbor without evidence":        {[]witness{unsure, silentFar}, uninformed},
		"a neighbor with evidence":           {[]witness{silentFar, sure}, informed},
		"the other site refuses connections": {[]witness{silent, unsure, refusedFar}, stopped},
		"a part of it refuses connections":   {[]witness{silentFar, refusedFar}, uninformed},
		"a neighbor whose catalog can write": {[]witness{withQuorum, silentFar}, informed},
	} {
		if got := conclude(c.witnesses); got != c.want {
			t.Errorf("%s: finding %d, want %d", name, got, c.want)
		}
	}
}

// Release 0.14 would end its wait on an answer that lacks the field.
func TestAnswerWithoutEvidenceSaysSo(t *testing.T) {
	t.Parallel()
	if data, err := json.Marshal(incarnations{}); err != nil || !strings.Contains(string(data), `"Informed":false`) {
		t.Errorf("the answer is %s: %v", data, err)
	}
}

func TestWhenTheOtherSiteCanHaveTheCatalog(t *testing.T) {
	t.Parallel()
	self, far := id.Node{1}, id.Node{2}
	here, there := map[id.Replica]id.Node{1: self}, map[id.Replica]id.Node{2: far}
	for name, c := range map[string]struct {
		promotions uint32
		catalog    api.GroupStatus
		want       bool
	}{
		"the catalog is only here":     {0, api.GroupStatus{Voters: here}, false},
		"only here, after a promotion": {1, api.GroupStatus{Voters: here}, true},
		"a voter there":                {0, api.GroupStatus{Voters: there}, true},
		"a learner there":              {0, api.GroupStatus{Voters: here, Learners: there}, true},
		"a former voter there":         {0, api.GroupStatus{Voters: here, Outgoing: there}, true},
		"no copy of the catalog":       {0, api.GroupStatus{}, true},
		"the copy is replaying":        {0, api.GroupStatus{Voters: here, Applied: 1, Commit: 2}, true},
		"the copy has stopped running": {0, api.GroupStatus{Voters: here, Failed: true}, true},
	} {
		if got := mayHaveCatalogElsewhere(c.promotions, &c.catalog, func(node id.Node) bool { return node == self }); got != c.want {
			t.Errorf("%s: %t, want %t", name, got, c.want)
		}
	}
}

func TestWhenTheOtherSiteCanHaveTakenOver(t *testing.T) {
	t.Parallel()
	self, far := gossip.Node{ID: id.Node{1}, Alive: true}, id.Node{2}
	for name, c := range map[string]struct {
		there []gossip.Node
		want  bool
	}{
		"its nodes were removed":                {nil, false},
		"its nodes have left":                   {[]gossip.Node{{ID: far, Left: true}}, false},
		"it has only clients":                   {[]gossip.Node{{ID: far, NonVoting: true}}, false},
		"it has a voting node":                  {[]gossip.Node{{ID: far, Alive: true}}, true},
		"it is drained":                         {[]gossip.Node{{ID: far, Drained: true}}, true},
		"it is down, as after a promotion here": {[]gossip.Node{{ID: far}}, true},
	} {
		awaited := otherSiteVoters(append(c.there, self), func(node id.Node) bool { return node == far })
		if got := len(awaited) > 0; got != c.want {
			t.Errorf("%s: %t, want %t", name, got, c.want)
		}
	}
}
