package operator

import (
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// Running is a replica on a running node.
type Running struct {
	raftgroup.Copy
	Node id.Node
}

func (r *Running) survivor() Survivor {
	return Survivor{NodeID: r.Node.String(), Unfit: r.Unfit, Group: Group{
		Structure: r.Group.Structure.String(), Catalog: r.Group.Structure == catalog.ID, Incarnation: r.Group.Incarnation.String(),
		Replica: uint64(r.Replica), Phase: raftgroup.PhaseStarted, Last: r.LastIndex, LastTerm: r.LastTerm,
		Members: members(api.GroupStatus{Voters: r.Voters, Outgoing: r.Outgoing}), MembersAsOf: r.Applied, key: r.Group,
	}}
}

// Ahead reports whether r is the better one to rebuild from, by the rule for directories.
func (r *Running) Ahead(o *Running) bool {
	position := func(r *Running) *Survivor {
		return &Survivor{Group: Group{key: r.Group, Last: r.LastIndex, LastTerm: r.LastTerm}}
	}
	return position(r).ahead(position(o))
}

// RunningCase describes a rebuild from the first of a group's replicas, for its Record.
func RunningCase(replicas []Running) (c Case) {
	for _, r := range replicas {
		c.Survivors = append(c.Survivors, r.survivor())
	}
	first := c.Survivors[0].Group
	c.Structure, c.Catalog, c.Voters = first.Structure, first.Catalog, first.Members
	c.Missing = slices.DeleteFunc(slices.Clone(c.Voters), func(m Member) bool {
		return slices.ContainsFunc(c.Survivors, func(s Survivor) bool { return s.NodeID == m.NodeID })
	})
	return c
}
