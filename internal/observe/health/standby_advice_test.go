package health

import (
	"errors"
	"testing"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/node/cluster/sites"
	"github.com/copycat-replication/copycat/internal/observe/condition"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

func TestPromotionIsAdvisedWhereItApplies(t *testing.T) {
	a1, a2, b1, client := id.Node{1}, id.Node{2}, id.Node{3}, id.Node{4}
	pair := sites.Pair{Primary: "a", Standby: "b", Nodes: map[id.Node]string{a1: "a", a2: "a", b1: "b"}}
	for name, c := range map[string]struct {
		self                id.Node
		dataCenter          string
		pair                sites.Pair
		peers               []gossip.Node
		noQuorum, noReplica bool
	}{
		"a standby node":            {b1, "b", pair, nil, true, true},
		"a client in the standby":   {client, "b", pair, nil, true, true},
		"a client elsewhere":        {client, "c", pair, nil, false, false},
		"a node of the primary":     {a1, "a", pair, nil, false, false},
		"part of the primary is up": {b1, "b", pair, []gossip.Node{{ID: a1}}, true, false},
		"no pair of sites":          {b1, "b", sites.Pair{}, nil, false, false},
	} {
		f := Facts{Self: c.self, Pair: c.pair, Peers: c.peers}
		f.Config.DataCenter = c.dataCenter
		f.Groups = []*api.GroupStatus{{QuorumLost: true, Voters: map[id.Replica]id.Node{1: a1, 2: a2, 3: b1}}}
		f.Obstacles.NoReplica = map[id.Structure]error{{1}: nil}
		noQuorum := f.replicaConditions()[0].Remedy == condition.PromoteRemedy
		noReplica := f.subscriptionConditions()[0].Remedy == condition.PromoteRemedy
		if noQuorum != c.noQuorum || noReplica != c.noReplica {
			t.Errorf("%s: no_quorum advises promotion: %t, no_replica: %t", name, noQuorum, noReplica)
		}
	}
}

// A promotion would discard the writes of a site that was promoted meanwhile.
func TestWaitingNodeIsAdvisedOnlyToResume(t *testing.T) {
	for _, waits := range []bool{false, true} {
		f := Facts{AwaitsOtherSite: waits}
		found := f.blameWait([]Condition{{Kind: condition.NoQuorum, Remedy: condition.PromoteRemedy}, {Kind: condition.DiskFull}})
		isReported := found[len(found)-1].Kind == condition.AwaitingOtherSite
		if isReported != waits || (found[0].Remedy == condition.ResumeRemedy) != waits || found[1].Remedy != "" {
			t.Errorf("waits: %t; the conditions are %+v", waits, found)
		}
	}
}

// The end of the wait would give such a site no quorum.
func TestWaitingMinorityIsAdvisedToPromote(t *testing.T) {
	nodes := []gossip.Node{{ID: id.Node{1}}, {ID: id.Node{2}}, {ID: id.Node{3}}}
	nodes[0].DataCenter, nodes[1].DataCenter, nodes[2].DataCenter = "a", "a", "b"
	voters := map[id.Replica]id.Node{1: {1}, 2: {2}, 3: {3}}
	for site, want := range map[string]string{"a": condition.ResumeRemedy, "b": condition.MinorityWaitRemedy} {
		f := Facts{AwaitsOtherSite: true, Expected: nodes, Groups: []*api.GroupStatus{{Group: id.Group{Structure: catalog.ID}, Voters: voters}}}
		f.Config.DataCenter = site
		if got := f.blameWait(nil)[0].Remedy; got != want {
			t.Errorf("site %s: %s", site, got)
		}
	}
}

func TestReportedCauseIsOneLine(t *testing.T) {
	if got := Wire([]Condition{{Cause: errors.Join(errors.New("one"), errors.New("two"))}})[0].Cause; got != "one; two" {
		t.Errorf("got %q", got)
	}
}
