package clusterstatus

import (
	"cmp"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/internal/sys/boolean"
	"github.com/copycat-replication/copycat/internal/text/reason"
)

// structures lists the structures of all sources, the worst first.
func (m *merger) structures() []Structure {
	reported := make(map[id.Structure][]*Replica)
	for _, report := range m.reports {
		for i := range report.Replicas {
			r := &report.Replicas[i]
			reported[r.Group.Structure] = append(reported[r.Group.Structure], r)
		}
	}
	inferred := m.inferred()
	out := make([]Structure, 0, len(reported))
	for s, replicas := range reported {
		best := slices.MaxFunc(replicas, compareViews)
		switch {
		case best.Deleted:
		case len(best.Members) == 0 && inferred[s] != nil:
			continue
		case !best.Prepared:
			out = append(out, m.describe(best, replicas))
		}
		delete(inferred, s)
	}
	for _, view := range inferred {
		s := m.describe(view, nil)
		s.Inferred = true
		out = append(out, s)
	}
	label(out, m.reports)
	m.addKeys(out)
	return arrange(out)
}

// inferred returns what the catalog and gossip say, for structures whose replicas did not report.
func (m *merger) inferred() map[id.Structure]*Replica {
	newest := new(Report)
	for _, r := range m.reports {
		if r.CatalogIndex > newest.CatalogIndex {
			newest = r
		}
	}
	views := map[id.Structure]*Replica{m.Catalog: {Group: id.Group{Structure: m.Catalog}}}
	for _, s := range newest.Cataloged {
		views[s] = &Replica{Group: id.Group{Structure: s}}
	}
	for i, g := range m.Gossiped {
		// A dead node's list still has the structures that were deleted since, so the catalog decides.
		if s := g.Group.Structure; newest.CatalogIndex == 0 || views[s] != nil {
			views[s] = &m.Gossiped[i]
		}
	}
	return views
}

// compareViews orders a structure's replicas by how current their knowledge is.
func compareViews(a, b *Replica) int {
	return cmp.Or(
		boolean.Compare(b.Prepared, a.Prepared),
		boolean.Compare(b.Group.Incarnation.Less(a.Group.Incarnation), a.Group.Incarnation.Less(b.Group.Incarnation)),
		boolean.Compare(a.Deleted, b.Deleted),
		boolean.Compare(len(a.Members) > 0, len(b.Members) > 0),
		cmp.Compare(a.Term, b.Term),
		boolean.Compare(a.Leads, b.Leads),
		cmp.Compare(a.Applied, b.Applied),
	)
}

// describe checks one replica's view against the nodes' states and the replicas that they reported.
func (m *merger) describe(view *Replica, reported []*Replica) Structure {
	s := Structure{
		ID: view.Group.Structure.String(), Catalog: view.Group.Structure == m.Catalog,
		Members: append([]Member{}, view.Members...), Commits: view.Commits, Quiesced: view.Quiesced, Waits: view.Waits,
		pinned: view.Pinned,
	}
	s.Bytes, s.NoStandby, s.VoterDataCenters = view.Bytes, view.NoStandby, view.VoterDataCenters
	s.StandbyMissing = view.Paired && !m.spansSites(view.Members)
	if view.Paired && !s.StandbyMissing {
		s.StandbyLag = new(view.StandbyLag.Seconds())
	}
	for _, r := range reported {
		if r.Group == view.Group {
			s.Bytes = cmp.Or(s.Bytes, r.Bytes) // the view may come from gossip
		}
		if r.Group == view.Group && r.HasLevel && (s.Level == nil || *s.Level < r.Level) {
			s.Level = new(r.Level)
		}
	}
	var lag uint64
	for i := range s.Members {
		member := &s.Members[i]
		runs := slices.ContainsFunc(reported, func(r *Replica) bool {
			return r.ID == member.Replica && !r.Stalled && (r.Prepared || r.Group == view.Group)
		})
		member.Down = member.Down || !runs
		if member.Down {
			member.Lag = 0 // a new leader does not know its position
		} else if member.Leader {
			s.Leader = member.Node
		}
		lag = max(lag, member.Lag)
	}
	if view.Leads {
		s.Lag = &lag
	}
	s.Waits = s.mainWait()
	switch {
	case !hasQuorum(s.Members, func(Member) bool { return true }):
		s.State = NoQuorum
		return s
	case s.Leader == "":
		s.State = NoLeader
	case slices.ContainsFunc(s.Members, func(v Member) bool { return v.Down && (v.Voter || v.Outgoing) }):
		s.State = Degraded
	case s.StandbyMissing && countVoters(s.Members) == 1:
		s.State = Degraded
	default:
		s.State = Available
	}
	s.DependsOn = m.dependencies(s.Members)
	return s
}

// mainWait returns Waits, unless that is about further voters while something else matters more.
func (s Structure) mainWait() string {
	down := slices.IndexFunc(s.Members, func(m Member) bool { return m.Down && m.Voter })
	switch {
	case !reason.LacksNodes(s.Waits):
	case down >= 0:
		return "the voter on node " + s.Members[down].Node + " is down"
	case s.Catalog && countVoters(s.Members) >= enoughVoters:
		return ""
	}
	return s.Waits
}

// votesOn reports whether the structure has a voter on a node.
func (s Structure) votesOn(node string) bool {
	return slices.ContainsFunc(s.Members, func(m Member) bool { return m.Node == node && (m.Voter || m.Outgoing) })
}

// spansSites reports whether members on nodes that may vote are in more than one data center. A node that gossip
// has forgotten counts as being in another one.
func (m *merger) spansSites(members []Member) bool {
	var sites []string
	for _, member := range members {
		if n := m.node(member.Node); !n.NonVoting && !slices.Contains(sites, n.DataCenter) {
			sites = append(sites, n.DataCenter)
		}
	}
	return len(sites) > 1
}

func countVoters(members []Member) (voters int) {
	for _, m := range members {
		if m.Voter {
			voters++
		}
	}
	return voters
}

// dependencies returns the data centers without which the members have no quorum.
func (m *merger) dependencies(members []Member) (names []string) {
	for _, member := range members {
		lost := m.node(member.Node).DataCenter
		if lost != "" && !hasQuorum(members, func(v Member) bool { return m.node(v.Node).DataCenter != lost }) {
			names = append(names, lost)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// hasQuorum reports whether the members that are up and survive are a majority of the voters, and in a
// joint configuration also of the outgoing voters.
func hasQuorum(members []Member, survives func(Member) bool) bool {
	incoming, outgoing := make(map[int]Member), make(map[int]Member)
	for i, m := range members {
		if m.Voter {
			incoming[i] = m
		}
		if m.Outgoing {
			outgoing[i] = m
		}
	}
	return majority.Joint(incoming, outgoing, func(_ int, m Member) bool { return !m.Down && survives(m) })
}
