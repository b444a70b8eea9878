package roster

import (
	"slices"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/placement"
)

const (
	// lossSlack is how long before its recorded time a loss may have happened. Gossip can take a minute, and clocks differ.
	lossSlack = 2 * time.Minute
	// startedTogether is the difference in age up to which two nodes are neighbors, and neither replaces the other.
	startedTogether = 10 * time.Second
)

// WrittenOff returns those of the nodes that count for nothing until they return. They are unused, and either have
// a successor or are in a site that does not count. nodes is a result of Complete.
func (r *Roster) WrittenOff(nodes []gossip.Node) (off []id.Node) {
	all := r.records()
	if !slices.ContainsFunc(nodes, all.isUnused) {
		return nil
	}
	counted := all.countedSites(nodes)
	for _, o := range nodes {
		if !all.isUnused(o) {
			continue
		}
		succeeds := func(next gossip.Node) bool {
			return HasTakenAddress(next, o) || isNeighbor(next, o) && all.isCreatedSinceLoss(next.ID, o.ID)
		}
		if !counted[placement.DataCenterKey(o.DataCenter)] || slices.ContainsFunc(nodes, succeeds) {
			off = append(off, o.ID)
		}
	}
	return off
}

// HasTakenAddress reports whether next is the successor of a node that is down, by having its address in its site.
func HasTakenAddress(next, down gossip.Node) bool {
	return isNeighbor(next, down) && down.Transport != "" && next.Transport == down.Transport
}

func isNeighbor(next, down gossip.Node) bool {
	return isLiveVoter(next) && placement.SameDataCenter(next.DataCenter, down.DataCenter)
}

// DisplacedBy returns the keys of the sites that do not count, and that were lost before a site got its first voting node.
func (r *Roster) DisplacedBy(site string, nodes []gossip.Node) (displaced []string) {
	all := r.records()
	counted := all.countedSites(nodes)
	for _, o := range nodes {
		key := placement.DataCenterKey(o.DataCenter)
		if !all.isUnused(o) || key == "" || counted[key] {
			continue
		}
		predatesLoss := func(other gossip.Node) bool {
			return isVoter(other) && placement.SameDataCenter(other.DataCenter, site) && !all.isCreatedSinceLoss(other.ID, o.ID)
		}
		if !slices.ContainsFunc(nodes, predatesLoss) {
			displaced = append(displaced, key)
		}
	}
	slices.Sort(displaced)
	return slices.Compact(displaced)
}

// HasRetiredOtherSites reports whether other sites had voting nodes, and each of those has left or was removed.
// A node that they had replaced earlier does not matter.
func (r *Roster) HasRetiredOtherSites() (retired bool) {
	for _, p := range r.records() {
		switch {
		case placement.SameDataCenter(p.DataCenter, r.site):
		case isExpected(p):
			return false
		case p.Gone:
			retired = true
		}
	}
	return retired
}

func isVoter(o gossip.Node) bool     { return !o.NonVoting && !o.Left }
func isLiveVoter(o gossip.Node) bool { return o.Alive && isVoter(o) }

// isUnused also asks gossip, which knows of a return before the record does.
func (all records) isUnused(o gossip.Node) bool { return !o.Alive && isVoter(o) && all[o.ID].Unused }

// countedSites returns the keys of the sites that have a voting node in use.
//
// A site with only unused nodes is no third site, but it is still a second one: a standby that is down remains the
// standby. Of several such sites, that is the one with the oldest node.
func (all records) countedSites(nodes []gossip.Node) map[string]bool {
	counted := make(map[string]bool)
	for _, o := range nodes {
		if isVoter(o) && !all.isUnused(o) {
			counted[placement.DataCenterKey(o.DataCenter)] = true
		}
	}
	named := len(counted)
	if counted[""] {
		named-- // nodes without a data center form no standby
	}
	if named >= 2 {
		return counted
	}
	counted[""] = true
	idle := slices.DeleteFunc(slices.Clone(nodes), func(o gossip.Node) bool {
		return !isVoter(o) || counted[placement.DataCenterKey(o.DataCenter)]
	})
	if len(idle) > 0 {
		oldest := slices.MinFunc(idle, func(a, b gossip.Node) int { return a.ID.Compare(b.ID) })
		counted[placement.DataCenterKey(oldest.DataCenter)] = true
	}
	return counted
}

// isCreatedSinceLoss reports whether a node's data directory was created after another node went down. It is not
// enough that it is younger, or a node in repair would be written off.
func (all records) isCreatedSinceLoss(node, lost id.Node) bool {
	p := all[lost]
	afterLoss := hasLossTime(p) && createdAt(node).After(time.Unix(p.Down, 0).Add(-lossSlack))
	return afterLoss && createdAt(node).Sub(createdAt(lost)) > startedTogether
}

func hasLossTime(p datadir.Peer) bool { return p.Down > longAgo }

func createdAt(node id.Node) time.Time { return ulid.Time(ulid.ULID(node).Time()) }
