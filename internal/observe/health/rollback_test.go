package health

import (
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

func TestLateRollbackAdvisesAnUpgrade(t *testing.T) {
	t.Parallel()
	type status = api.GroupStatus
	peer, tooNew := id.Node{2}, raftgroup.ErrNewerFormat
	voters, missing := map[id.Replica]id.Node{1: peer}, map[id.Replica]api.Missing{1: {}}
	own := func(g status) Facts { return Facts{Groups: []*status{&g}} }
	beside := func(level uint32, g status) Facts {
		g.Voters, g.FeatureLevel = voters, 4
		return Facts{Groups: []*status{&g}, Nodes: []gossip.Node{{ID: peer, Alive: true, Version: level + 1}}}
	}
	for name, c := range map[string]struct {
		facts    Facts
		upgrades bool
	}{
		"stopped":                     {own(status{Failed: true, LastError: tooNew}), true},
		"stopped for another reason":  {own(status{Failed: true}), false},
		"newer snapshot":              {own(status{Role: api.RoleAwaitingSnapshot, LastError: tooNew}), true},
		"no replica":                  {Facts{Obstacles: api.SubscriptionObstacles{NoReplica: map[id.Structure]error{{7}: tooNew}}}, true},
		"an older voter is silent":    {beside(3, status{Missing: missing}), true},
		"a current voter is silent":   {beside(4, status{Missing: missing}), false},
		"no quorum with older voters": {beside(3, status{QuorumLost: true}), true},
		"no quorum":                   {beside(4, status{QuorumLost: true}), false},
	} {
		found := c.facts.Conditions()
		if len(found) != 1 || strings.HasPrefix(found[0].Remedy, "upgrade") != c.upgrades {
			t.Errorf("%s: got %+v, want one condition, with advice to upgrade: %t", name, found, c.upgrades)
		}
	}
}
