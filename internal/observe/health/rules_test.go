package health

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/observe/condition"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

func TestDownVotersAreCriticalWithoutMargin(t *testing.T) {
	t.Parallel()
	group := func(voters byte) *api.GroupStatus {
		g := &api.GroupStatus{Voters: make(map[id.Replica]id.Node)}
		for i := range voters {
			g.Voters[id.Replica(i+1)] = id.Node{i + 1}
		}
		return g
	}
	alive := map[id.Node]bool{{2}: true, {3}: true, {4}: true, {5}: true}
	check := func(want condition.Severity, cause string, groups ...*api.GroupStatus) {
		t.Helper()
		got := downVoters(slices.Values(groups), alive)
		if len(got) != 1 || got[0].Severity != want || !errors.Is(got[0].Cause, fault.ErrUnderReplicated) || !strings.Contains(got[0].Cause.Error(), cause) {
			t.Errorf("got %v, want one %s with %q", got, want, cause)
		}
	}
	check(condition.Warning, "is down; it votes in 1 group here, of which 0", group(5))
	check(condition.Critical, "2 groups here, of which 1", group(5), group(3))
	alive[id.Node{1}] = true
	if got := downVoters(slices.Values([]*api.GroupStatus{group(3)}), alive); len(got) != 0 {
		t.Errorf("all are alive: %v", got)
	}
	silent := group(3)
	silent.Missing = map[id.Replica]api.Missing{2: {}}
	check(condition.Critical, "does not answer the leader", silent)
}

func TestGrowthBlocked(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		voters, wished, established, newcomers int
		blocked                                bool
	}{
		{1, 3, 2, 0, false}, {1, 3, 2, 1, true}, {1, 1, 3, 0, false}, {3, 5, 4, 0, false}, {3, 5, 3, 2, false}, {3, 5, 5, 0, true},
	} {
		g := &api.GroupStatus{IsLeader: true, Options: api.Options{Voters: uint32(c.wished)}, Voters: map[id.Replica]id.Node{}}
		for r := range c.voters {
			g.Voters[id.Replica(r+1)] = id.Node{}
		}
		nodes := append(slices.Repeat([]placement.Node{{Newcomer: true}}, c.newcomers), make([]placement.Node, c.established)...)
		found := misplaced(slices.Values([]*api.GroupStatus{g, g}), nodes)
		if blocked := len(found) == 1 && errors.Is(found[0].Cause, fault.ErrUnderReplicated); blocked != c.blocked {
			t.Errorf("%+v: %v", c, found)
		}
	}
}

func TestUnknownDataCentersOfAList(t *testing.T) {
	t.Parallel()
	known := []string{"oslo", "rome"}
	for name, c := range map[string]struct {
		options api.Options
		want    []string
	}{
		"all are known":      {api.Options{VoterDataCenters: []string{"Rome", "oslo"}}, nil},
		"a late typo":        {api.Options{VoterDataCenters: []string{"oslo", "rome", "bern"}}, []string{"bern"}},
		"beside pins":        {api.Options{PinnedDataCenters: []string{"oslo", "riga"}, VoterDataCenters: []string{"bern"}}, []string{"riga", "bern"}},
		"preferred, as well": {api.Options{PreferredDataCenter: "bern", VoterDataCenters: []string{"Bern"}}, []string{"bern"}},
	} {
		if got := unknownDataCenters(c.options, known); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestDownVoterWithANamesakeNeedsNoNewNode(t *testing.T) {
	t.Parallel()
	former, next := gossip.Node{ID: id.Node{1}, Name: "c"}, gossip.Node{ID: id.Node{2}, Name: "c", Alive: true}
	nodes := []gossip.Node{former, next}
	for nextVotes, want := range map[bool]string{false: "copycat remove-node -node " + former.ID.String() + " DIR, where DIR is", true: "first add a node"} {
		g := &api.GroupStatus{Voters: map[id.Replica]id.Node{1: former.ID}}
		if nextVotes {
			g.Voters[2] = next.ID
		}
		f := Facts{Nodes: nodes, Expected: nodes, Groups: []*api.GroupStatus{g}}
		if got := f.voterConditions(); len(got) != 1 || !strings.Contains(got[0].Remedy, want) {
			t.Errorf("got %v, want a remedy with %q", got, want)
		}
	}
}
