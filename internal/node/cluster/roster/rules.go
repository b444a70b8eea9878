package roster

import (
	"cmp"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/placement"
)

const (
	// downAfter is how long an outage lasts before its beginning is stored. A restart takes less.
	downAfter = 30 * time.Second
	// forgottenAfter is the longest time for which gossip lists a dead node. It applies to a node that this
	// process has never seen, so that a restart does not shorten the time.
	forgottenAfter = 30 * time.Minute
	// maxAbsent bounds the records of nodes that gossip does not know.
	maxAbsent = 256
)

// evidence is what one node knows at a moment, apart from its roster.
type evidence struct {
	now, started time.Time
	known        []gossip.Node    // to gossip
	met          map[id.Node]bool // gossip has known them in this process, or a record says that it has forgotten them
	removed      []string         // by an operator
	// isNeeded reports whether a group may still have a member on a node. It may look at every group.
	isNeeded func(id.Node) bool
}

// update applies the rules of the package comment.
func (all records) update(e evidence) {
	listed := make(map[id.Node]bool, len(e.known))
	for _, o := range e.known {
		listed[o.ID] = true
		all.observe(o, e.now)
	}
	for _, text := range e.removed {
		node, _ := id.ParseNode(text) // the zero ID has no record
		isAlive := func(o gossip.Node) bool { return o.ID == node && o.Alive }
		if p, recorded := all[node]; recorded && !slices.ContainsFunc(e.known, isAlive) {
			all[node] = departed(p, e.now)
		}
	}
	var absent []id.Node
	for node, p := range all {
		if listed[node] {
			continue
		}
		if p.Down == 0 && e.now.Sub(e.started) >= downAfter {
			p.Down = e.started.Unix()
			all[node] = p
		}
		if isExpected(p) && e.isReplaced(node, p) {
			p.Replaced = true
			all[node] = p
		}
		absent = append(absent, node)
	}
	all.trim(absent)
}

// observe records what gossip says of a node.
func (all records) observe(o gossip.Node, now time.Time) {
	old, recorded := all[o.ID]
	overruled := recorded && !o.Alive && (old.Gone || old.Incarnation > o.Incarnation)
	if overruled || (o.NonVoting && !recorded) {
		return
	}
	p := datadir.Peer{
		NodeID: o.ID.String(), Name: o.Name, DataCenter: o.DataCenter, Rack: o.Rack, Address: o.Transport,
		Version: o.Version, Incarnation: o.Incarnation,
	}
	if old.Incarnation == o.Incarnation {
		p.Returns, p.Outdated = old.Returns, old.Outdated
	}
	switch {
	case o.NonVoting && old.Gone:
		p = old
	case o.NonVoting, o.Left && !o.Alive:
		p = departed(p, now)
	case old.Gone && old.Incarnation == o.Incarnation && o.Since.Unix() >= old.Down:
		p.Returns++ // it was only cut off, and the nodes that miss its return must not remove it again
	case !o.Alive && old.Incarnation == o.Incarnation && (old.Unused || hasLossTime(old)):
		p.Down, p.Unused = old.Down, old.Unused // gossip counts anew after this node's restart
	case !o.Alive && now.Sub(o.Since) >= downAfter:
		p.Down = o.Since.Unix()
	}
	all[o.ID] = p
}

func departed(p datadir.Peer, now time.Time) datadir.Peer {
	p.Gone = true
	p.Replaced = false
	p.Down = cmp.Or(p.Down, now.Unix())
	return p
}

// isReplaced reports whether gossip has forgotten an absent node, its site has another live voter, and no group needs it.
func (e evidence) isReplaced(node id.Node, p datadir.Peer) bool {
	forgotten := e.met[node] || e.now.Sub(downSince(p, e.started)) >= forgottenAfter
	neverSeen := p.Address == "" && p.DataCenter == ""
	canReplace := func(o gossip.Node) bool {
		inSite := neverSeen || placement.SameDataCenter(o.DataCenter, p.DataCenter)
		return o.Alive && !o.NonVoting && inSite
	}
	return forgotten && slices.ContainsFunc(e.known, canReplace) && !e.isNeeded(node)
}

// trim keeps maxAbsent of the absent nodes. Those that are not expected go first, and of equals those that have been down longest.
func (all records) trim(absent []id.Node) {
	if len(absent) <= maxAbsent {
		return
	}
	rank := func(p datadir.Peer) int {
		switch {
		case !isExpected(p):
			return 0
		case p.Down != 0:
			return 1
		}
		return 2
	}
	slices.SortFunc(absent, func(a, b id.Node) int {
		return cmp.Or(cmp.Compare(rank(all[a]), rank(all[b])), cmp.Compare(all[a].Down, all[b].Down), a.Compare(b))
	})
	for _, node := range absent[:len(absent)-maxAbsent] {
		delete(all, node)
	}
}

// merge adopts the records of a peer that are newer. A departure follows everything else in its incarnation.
//
// Whether a node has been replaced depends on the groups that each node holds. So if only one of the two lists says
// so, merge keeps the node expected and returns it as forgotten, and the next update judges it without a delay.
func (all records) merge(theirs records) (forgotten []id.Node) {
	for node, p := range theirs {
		own, recorded := all[node]
		order := cmp.Or(cmp.Compare(p.Incarnation, own.Incarnation), cmp.Compare(p.Returns, own.Returns))
		switch {
		case !recorded:
			all[node] = p
		case own.Gone && order <= 0:
		case p.Gone && order >= 0:
			all[node] = p
		case p.Replaced:
			if order >= 0 {
				forgotten = append(forgotten, node)
			}
		case order > 0:
			all[node] = p
		case own.Replaced && !p.Gone:
			own.Replaced = false
			all[node] = own
			forgotten = append(forgotten, node)
		case own.Version == 0:
			all[node] = p
		}
	}
	return forgotten
}
