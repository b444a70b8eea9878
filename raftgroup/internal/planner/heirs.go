package planner

import (
	"cmp"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// swap moves the vote of a replica to a node that stays.
type swap struct {
	old  id.Replica
	heir id.Node
}

// swapSearch says which swaps a rescue looks for.
type swapSearch struct {
	count     int
	keep      id.Replica // its vote does not move
	mayDepend bool       // a swap may make the group depend on the heir's data center
}

// planSwaps returns as many swaps as the search asks for, or none if there are too few heirs.
// A single voter does not move, or each restart of its node would copy the structure.
func (v *View) planSwaps(search swapSearch) (swaps []swap) {
	if len(v.Voters) < FewVoters {
		return nil
	}
	voting, sites := v.nodesOf(v.Voters), v.locate()
	staying := slices.DeleteFunc(slices.Clone(voting), func(n id.Node) bool { return v.Presence(n) != api.Stays })
	away := slices.DeleteFunc(slices.Clone(v.Voters), func(r id.Replica) bool { return r == search.keep || v.stays(r) })
	if len(away) < search.count {
		return nil
	}
	for range search.count {
		var best swap
		for _, n := range v.usable {
			if slices.Contains(staying, n.ID) || !v.mayInherit(n.ID) {
				continue
			}
			s := swap{v.voterToSwapFor(n.ID, away, sites), n.ID}
			next := v.swapped(voting, s)
			isAllowed := v.keepsOptions(s, voting, next, sites) && (search.mayDepend || !sites.comesToDependOn(n.ID, voting, next))
			if isAllowed && (best == swap{} || v.isBetterHeir(n.ID, best.heir, staying)) {
				best = s
			}
		}
		if best == (swap{}) {
			return nil
		}
		swaps, staying, voting = append(swaps, best), append(staying, best.heir), v.swapped(voting, best)
		away = slices.DeleteFunc(away, func(r id.Replica) bool { return r == best.old })
	}
	return swaps
}

// swapped returns the voting nodes after a swap.
func (v *View) swapped(voting []id.Node, s swap) []id.Node {
	next := slices.Clone(voting)
	next[slices.Index(next, v.Members[s.old])] = s.heir
	return next
}

// mayKeepCopy reports whether a node stays, and may hold a replica.
func (v *View) mayKeepCopy(n id.Node) bool {
	_, allowed := v.rank[n]
	return allowed && v.Presence(n) == api.Stays && !v.takesNone(n)
}

// mayInherit leaves out a new disk that waits for its vote. If it stands in for a late volume, the vote would vanish.
func (v *View) mayInherit(n id.Node) bool { return v.mayKeepCopy(n) && !slices.Contains(v.newDisks, n) }

// isBetterHeir puts a node that has a copy before a better spread, because a large copy would not arrive in time.
// The spread is restored later.
func (v *View) isBetterHeir(a, b id.Node, staying []id.Node) bool {
	spread := func(n id.Node) placement.Spread {
		return placement.SpreadOf(append(slices.Clone(staying), n), v.usable)
	}
	if order := cmp.Or(cmp.Compare(v.readiness(a), v.readiness(b)), cmp.Compare(v.Failures[b], v.Failures[a])); order != 0 {
		return order > 0
	}
	return v.prefer(a, b, spread(a), spread(b))
}

// voterToSwapFor prefers a voter in the heir's data center, which keeps the spread, and then one that is down.
func (v *View) voterToSwapFor(heir id.Node, away []id.Replica, sites nodeSites) id.Replica {
	return slices.MaxFunc(away, func(a, b id.Replica) int {
		x, y := v.Members[a], v.Members[b]
		return cmp.Or(cmp.Compare(score(sites.share(x, heir)), score(sites.share(y, heir))), cmp.Compare(v.Presence(x), v.Presence(y)))
	})
}

// keepsOptions reports whether a swap adds neither a vote to a standby site, nor a data center beyond the number that
// the options allow. voting and next are the voting nodes before and after it.
func (v *View) keepsOptions(s swap, voting, next []id.Node, sites nodeSites) bool {
	isStandby := v.Sites != nil && v.Options.PreferredDataCenter != "" && !v.isPreferred(s.heir)
	if isStandby && !sites.share(v.Members[s.old], s.heir) {
		return false
	}
	limit := int(v.Options.DataCenters)
	return limit == 0 || v.countCenters(next) <= max(limit, v.countCenters(voting))
}

// countCenters counts the data centers of those nodes that gossip sees.
func (v *View) countCenters(nodes []id.Node) int {
	centers := make(map[string]bool)
	for _, node := range nodes {
		if n, live := v.where[node]; live {
			centers[n.DataCenter] = true
		}
	}
	return len(centers)
}

// nodeSites has the data centers of nodes.
type nodeSites map[id.Node]string

// locate returns the data centers of the live nodes, and of the voters that are down in a data center that still runs.
func (v *View) locate() nodeSites {
	sites, running := make(nodeSites), make(map[string]bool)
	for _, n := range v.Nodes {
		sites[n.ID], running[n.DataCenter] = n.DataCenter, true
	}
	isComplete := true
	for _, node := range v.nodesOf(v.Voters) {
		if _, live := sites[node]; live {
			continue
		}
		if site, known := v.Sites[node]; known {
			sites[node] = site
		} else {
			isComplete = false
		}
	}
	if isComplete || v.DownVoters == nil {
		return sites
	}
	for site := range running {
		for _, node := range v.DownVoters(func(name string) bool { return placement.SameDataCenter(name, site) }) {
			sites[node] = site
		}
	}
	return sites
}

// share reports whether a node is known to be in the data center of a live one.
func (s nodeSites) share(node, live id.Node) bool {
	site, known := s[node]
	return known && placement.SameDataCenter(site, s[live])
}

// comesToDependOn reports whether the voters next could not lose the data center of heir, while the voters now could.
func (s nodeSites) comesToDependOn(heir id.Node, now, next []id.Node) bool {
	survives := func(voters []id.Node) bool {
		elsewhere := 0
		for _, node := range voters {
			elsewhere += score(!s.share(node, heir))
		}
		return majority.Is(elsewhere, len(voters))
	}
	return survives(now) && !survives(next)
}
