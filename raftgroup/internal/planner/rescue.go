package planner

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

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

// rescue swaps voters until a majority stays, while a node's shutdown waits for that. It moves nothing if too few nodes
// stay. The old voter becomes a learner, so it sees the change end, and keeps its copy if it only restarts.
func (v *View) rescue(d *Decision) bool {
	if !v.ShutdownWaits || v.Presence == nil {
		return false
	}
	swaps := v.planSwaps(-v.stayingSlack(v.Voters), v.Self) // a majority never needs the leader's own vote
	if len(swaps) == 0 {
		return false
	}
	const why = "too few voters would be left after a shutdown"
	d.Waits, d.Pending, d.Rescues = why, true, true
	for _, s := range swaps {
		if !v.haveCaughtUp(d, []id.Node{s.heir}) || d.Change != nil {
			continue
		}
		l, next := v.learnerOn(s.heir), slices.Clone(v.Voters)
		if next[slices.Index(next, s.old)] = l; v.isSafe(next, true) {
			d.replaceVoter(s.old, l, why)
			d.Change[1] = SingleChange(raftpb.ConfChangeAddLearnerNode, s.old)
		}
	}
	return true
}

// CanRescue reports whether nodes that stay could make up a majority, with at least one that has no vote yet.
// A follower may ask too. View.Presence must be set.
func (v *View) CanRescue() bool {
	v.derive()
	return len(v.planSwaps(max(-v.stayingSlack(v.Voters), 1), 0)) > 0
}

func (v *View) stays(r id.Replica) bool { return v.Presence(v.Members[r]) == api.Stays }

// stayingSlack is by how many the voters that stay exceed a majority. It is negative if they are none.
func (v *View) stayingSlack(voters []id.Replica) int {
	slack := -majority.Of(len(voters))
	for _, r := range voters {
		slack += score(v.stays(r))
	}
	return slack
}

// keepsStaying reports whether a change leaves as many votes to spare on the nodes that stay. Otherwise a better spread
// would undo a rescue, perhaps in the last moment of a shutdown. If fewer voters are meant, a majority is enough.
func (v *View) keepsStaying(next []id.Replica, fewer bool) bool {
	if v.Presence == nil {
		return true
	}
	slack := v.stayingSlack(next)
	return slack >= v.stayingSlack(v.Voters) || fewer && slack >= 0
}

// planSwaps returns count swaps, or none if there are too few heirs. The vote of keep does not move.
// A single voter does not move, or each restart of its node would copy the structure.
func (v *View) planSwaps(count int, keep id.Replica) (swaps []swap) {
	if len(v.Voters) < FewVoters {
		return nil
	}
	voting := v.nodesOf(v.Voters)
	staying := slices.DeleteFunc(slices.Clone(voting), func(n id.Node) bool { return v.Presence(n) != api.Stays })
	away := slices.DeleteFunc(slices.Clone(v.Voters), func(r id.Replica) bool { return r == keep || v.stays(r) })
	for range count {
		var best swap
		for _, n := range v.usable {
			if slices.Contains(staying, n.ID) || !v.mayInherit(n.ID) {
				continue
			}
			s := swap{v.voterToSwapFor(n.ID, away), n.ID}
			if v.keepsOptions(s, voting) && (best == swap{} || v.isBetterHeir(n.ID, best.heir, staying)) {
				best = s
			}
		}
		if best == (swap{}) {
			return nil
		}
		swaps, staying = append(swaps, best), append(staying, best.heir)
		voting[slices.Index(voting, v.Members[best.old])] = best.heir
		away = slices.DeleteFunc(away, func(r id.Replica) bool { return r == best.old })
	}
	return swaps
}

func (v *View) mayInherit(n id.Node) bool {
	_, allowed := v.rank[n]
	return allowed && v.Presence(n) == api.Stays && !v.takesNone(n)
}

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

// voterToSwapFor prefers a voter that may be in the heir's data center, which keeps the spread, and then one that is down.
// It returns 0 if there is no voter to choose from.
func (v *View) voterToSwapFor(heir id.Node, away []id.Replica) id.Replica {
	if len(away) == 0 {
		return 0
	}
	mayBeNear := func(n id.Node) int {
		_, live := v.where[n]
		return score(v.shareCenter(n, heir) || !live && v.Sites == nil)
	}
	return slices.MaxFunc(away, func(a, b id.Replica) int {
		x, y := v.Members[a], v.Members[b]
		return cmp.Or(cmp.Compare(mayBeNear(x), mayBeNear(y)), cmp.Compare(v.Presence(x), v.Presence(y)))
	})
}

func (v *View) shareCenter(voter, heir id.Node) bool {
	return placement.SameDataCenter(cmp.Or(v.where[voter].DataCenter, v.Sites[voter]), v.where[heir].DataCenter)
}

// keepsOptions reports whether a swap of one of the voting nodes adds neither a vote to a standby site, nor a data
// center beyond the number that the options allow.
func (v *View) keepsOptions(s swap, voting []id.Node) bool {
	if s.old == 0 {
		return false
	}
	old := v.Members[s.old]
	isStandby := v.Sites != nil && v.Options.PreferredDataCenter != "" && !v.isPreferred(s.heir)
	if isStandby && !v.shareCenter(old, s.heir) {
		return false
	}
	next := slices.Clone(voting)
	next[slices.Index(next, old)] = s.heir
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
