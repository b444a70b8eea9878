package rebalance

import (
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

const (
	// originPercent is the share of the proposals that must come from another data
	// center for the lead to go there. What swings between two by less than from
	// this to the rest of it moves nothing.
	originPercent = 60
	// originLooks is for how many of the leader's looks after its group in a row
	// that must have been so, counting only those before which something was
	// proposed: 10 s of activity, however long the pauses in it; up to 40 s where clocks are slow.
	originLooks = 20
	// originDecay is the part of the weight of earlier proposals that one look takes
	// away: half is left after some 13 looks.
	originDecay = 20
	// originUnit is the weight of a new proposal. Whole numbers: what is decided
	// must not depend on the order in which a map is added up.
	originUnit = 1 << 10
	// originRetry is the pause before the lead is handed over again, if it stayed.
	originRetry = 30 * time.Second
)

// originTracker is where proposals come from, as a group's leader sees it in the log. A
// commit takes a round trip from the leader to the nearest other data center, and one that
// is proposed elsewhere a round trip to the leader, which may be farther, and its payload
// travels twice: so the lead goes to the data center from which most of them come, to a
// voter that has the whole log. It stays where an option says where it is to be.
type originTracker struct {
	fresh   map[id.Node]uint64 // proposals since the last look
	weights map[id.Node]uint64
	center  string // where most of them come from, not the leader's own; empty: nowhere
	looks   int    // in a row
}

// count notes that changes of a session of that node were committed.
func (p *originTracker) count(node id.Node, n uint64) {
	if p.fresh == nil {
		p.fresh = make(map[id.Node]uint64)
	}
	p.fresh[node] += n
}

// OnBatch counts a batch that the leader has applied.
func (b *Rebalancer) OnBatch(st *grouplog.State, o *grouplog.Outcome) {
	if s := st.Sessions.Live[o.Session]; s != nil && o.Verdict == grouplog.VerdictCounts {
		b.origins.count(s.Node, o.Batch.First+uint64(o.Batch.Count)-o.From)
	}
}

// observe takes in what was proposed since the last time, and tells whether the
// lead is to go to another data center. own is the leader's.
func (p *originTracker) observe(centers map[id.Node]string, own string) (to string, move bool) {
	if len(p.fresh) == 0 {
		return "", false
	}
	if p.weights == nil {
		p.weights = make(map[id.Node]uint64)
	}
	for node, w := range p.weights {
		if w < originDecay { // this has become nothing
			delete(p.weights, node)
			continue
		}
		p.weights[node] = w - w/originDecay
	}
	for node, n := range p.fresh {
		p.weights[node] += n * originUnit
	}
	clear(p.fresh)
	sums, all := make(map[string]uint64), uint64(0)
	for node, w := range p.weights {
		all += w
		if center, known := centers[node]; known {
			sums[center] += w
		}
	}
	most := ""
	for center, sum := range sums {
		if 100*sum >= originPercent*all { // more than half: there is one at most
			most = center
		}
	}
	if most == own {
		most = ""
	}
	if most != p.center {
		p.center, p.looks = most, 0
	}
	if most == "" {
		return "", false
	}
	p.looks++
	return most, p.looks >= originLooks
}

// tick hands the lead over, if it is time.
func (p *originTracker) tick(g *pass, b *Rebalancer, centers map[id.Node]string) {
	to, move := p.observe(centers, centers[g.Config.Node])
	switch preferred, _ := g.preferred(); {
	case !move || preferred != "":
	case grouplog.IsJoint(g.State.Conf) || g.ChangePending:
	case !b.betterSince.IsZero():
		// The voters are to be moved, perhaps the one over there: who leads hands
		// over before it is, and must not be handed the lead for that again.
	case b.repairing || g.SessionsMissing:
		// Each leader begins the grace periods anew: with a lead that swings none would end.
	case !g.State.Options.Placement().Allows(to):
		// A voter that nobody can replace would only hand it back (see handOverLead).
	case g.Now.Sub(g.TransferredAt) < originRetry:
	default:
		if r := p.successor(g, b, to, centers); r != 0 { // else with the next look, perhaps
			g.transferLead(r, "most proposals come from data center "+to)
		}
	}
}

// successor picks the voter to lead: of those in the data center that are live and have
// the log, the one from whose node most proposals come; 0: there is none.
func (p *originTracker) successor(g *pass, b *Rebalancer, center string, centers map[id.Node]string) (best id.Replica) {
	degraded := g.degradedNodes()
	for _, pr := range g.Progress {
		r := pr.Replica
		node := g.State.Members[r]
		drained := slices.ContainsFunc(g.Nodes, func(n api.Node) bool { return n.ID == node && n.Drained }) // it would hand the lead back
		if drained || slices.Contains(degraded, node) || pr.IsLearner || centers[node] != center || !pr.Active || !b.hasCaughtUp(g.Now, &pr) || b.lag.isSlow(g, r) {
			continue
		}
		if best == 0 || p.weights[node] > p.weights[g.State.Members[best]] {
			best = r
		}
	}
	return best
}
