package clusterstatus

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/internal/text/reason"
	"github.com/copycat-replication/copycat/internal/text/usertext"
)

// merger indexes a survey by node.
type merger struct {
	Survey
	nodes   map[string]*Node
	reports []*Report
}

// Merge computes a cluster's status, with all its structures.
func Merge(s Survey) Cluster {
	m := newMerger(s)
	c := Cluster{
		Version: Version, ClusterID: s.ClusterID, SeenFrom: s.Self, At: s.At,
		Structures: m.structures(), Links: m.links(), Conditions: m.conditions(), Events: mergeEvents(m.reports),
	}
	c.nameSubjects()
	c.Nodes = m.listNodes(c.Structures)
	c.DataCenters = dataCenters(c.Nodes, c.Structures)
	c.Totals, c.Matched = totals(c.Structures), len(c.Structures)
	c.Keys, c.Health = neededKeys(c.Structures, c.Nodes), c.health()
	c.Standby = summarizeStandby(s.Standby, c.Structures)
	c.Upgrade = describeUpgrade(s.Upgrade, &c)
	down := diagnosis{
		nodes: c.Nodes, conditions: c.Conditions, structures: c.Structures, at: s.At, replaceAfter: m.replaceAfter(),
		quorumLost: slices.ContainsFunc(c.Structures, func(s Structure) bool { return s.State == NoQuorum }),
	}.cause()
	c.Cause = cmp.Or(c.blameCredentials(), otherCluster(c.Conditions), down)
	advisedPromotion := slices.ContainsFunc(c.Conditions, func(o Condition) bool { return o.Advises(reason.Promote) })
	if down != nil && (advisedPromotion || c.Standby.isPrimaryDown(c.Nodes)) {
		down.Remedy = lostSiteRemedy
	}
	explainWait(down, c.Conditions)
	return c
}

func newMerger(s Survey) *merger {
	m := &merger{Survey: s, nodes: make(map[string]*Node)}
	spelling := make(map[string]string)
	for _, p := range s.Peers {
		n, key := p.Node, placement.DataCenterKey(p.Node.DataCenter)
		spelling[key] = cmp.Or(spelling[key], n.DataCenter)
		n.DataCenter = spelling[key]
		if p.Err == nil {
			n.Vitals = p.Report.Vitals
			n.State, m.reports = Up, append(m.reports, p.Report)
			n.Version = p.Report.Version
		} else {
			n.State, n.Reason, n.Millis = Unreachable, usertext.OneLine(p.Err.Error()), 0
			if errors.Is(p.Err, ErrDown) {
				n.ReasonCode = reason.NodeDown
			}
		}
		m.nodes[n.ID] = &n
	}
	return m
}

// replaceAfter returns the longest of the nodes' settings, or 0 if none has reported it.
func (m *merger) replaceAfter() (longest time.Duration) {
	for _, r := range m.reports {
		longest = max(longest, r.ReplaceAfter)
	}
	return longest
}

// node returns a member's node, and adds it if gossip does not know it.
func (m *merger) node(nodeID string) *Node {
	if m.nodes[nodeID] == nil {
		m.nodes[nodeID] = &Node{ID: nodeID, State: Unreachable, Reason: ErrDown.Error(), ReasonCode: reason.NodeDown}
	}
	return m.nodes[nodeID]
}

// listNodes counts each node's replicas, and omits the nodes that are gone and that nothing needs.
func (m *merger) listNodes(structures []Structure) (out []Node) {
	votes := make(map[string]bool)
	for _, s := range structures {
		for _, member := range s.Members {
			m.node(member.Node).Replicas++
			votes[member.Node] = votes[member.Node] || member.Voter || member.Outgoing
		}
		if s.Leader != "" {
			m.node(s.Leader).Leaders++
		}
	}
	for _, n := range m.nodes {
		if forgotten := n.Address == ""; n.IsDown() && !votes[n.ID] && (n.NonVoting || forgotten) {
			n.State = Offline
		}
		if gone := n.Leaving && n.State == Unreachable || n.State == Offline; !gone || n.Replicas > 0 {
			out = append(out, *n)
		}
	}
	for i, n := range out {
		if n.isReplaced(out) { // it stays listed, so that remove-node finds it by its name
			out[i].State = Offline
		}
	}
	slices.SortFunc(out, func(a, b Node) int {
		return cmp.Or(cmp.Compare(a.DataCenter, b.DataCenter), cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
	return out
}

func (m *merger) links() []Link {
	samples := make(map[[2]string][]time.Duration)
	for _, p := range m.Peers {
		if p.Err != nil {
			continue
		}
		for peer, rtt := range p.Report.RTT {
			if from, to := m.nodes[p.Node.ID], m.nodes[peer]; to != nil && to.State != Unreachable {
				pair := [2]string{min(from.DataCenter, to.DataCenter), max(from.DataCenter, to.DataCenter)}
				samples[pair] = append(samples[pair], rtt)
			}
		}
	}
	out := []Link{}
	for _, pair := range slices.SortedFunc(maps.Keys(samples), func(a, b [2]string) int { return slices.Compare(a[:], b[:]) }) {
		rtts := samples[pair]
		slices.Sort(rtts)
		out = append(out, Link{From: pair[0], To: pair[1], Millis: Millis(rtts[(len(rtts)-1)/2])})
	}
	return out
}

// Millis converts a round-trip time to the unit of the JSON.
func Millis(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

func dataCenters(nodes []Node, structures []Structure) []DataCenter {
	out, index := []DataCenter{}, make(map[string]int)
	for _, n := range nodes {
		if _, listed := index[n.DataCenter]; !listed && n.DataCenter != "" {
			index[n.DataCenter], out = len(out), append(out, DataCenter{Name: n.DataCenter})
		}
	}
	for _, s := range structures {
		for _, name := range s.DependsOn {
			dc := &out[index[name]]
			dc.Stops++
			dc.StopsCatalog = dc.StopsCatalog || s.Catalog
		}
	}
	return out
}

func totals(structures []Structure) Totals {
	count := make(map[StructureState]int)
	for _, s := range structures {
		count[s.State]++
	}
	return Totals{Structures: len(structures), Degraded: count[Degraded], Unavailable: count[NoLeader] + count[NoQuorum]}
}

func (c *Cluster) health() Health {
	switch {
	case c.Totals.Unavailable > 0, slices.ContainsFunc(c.Conditions, Condition.critical):
		return Critical
	case c.Totals.Degraded > 0, len(c.Conditions) > 0, slices.ContainsFunc(c.Nodes, func(n Node) bool { return n.State == Unreachable }):
		return Warning
	}
	return Healthy
}
