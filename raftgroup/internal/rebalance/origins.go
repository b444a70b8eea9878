package rebalance

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/planner"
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
	// maxFreshReads bounds a node's rounds of reads between two looks with writes, which may be hours apart.
	maxFreshReads = 256
)

// originTracker is where proposals come from, as a group's leader sees it in the log. A
// commit takes a round trip from the leader to the nearest other data center, and one that
// is proposed elsewhere a round trip to the leader, which may be farther, and its payload
// travels twice: so the lead goes to the data center from which most of them come, to a
// voter that has the whole log. The estimates of latency.go take precedence over that rule.
// Readers veto a move that costs them more than the writers gain, and cause one that is clearly faster for all callers
// together. They do not count otherwise: readers who wait equally long everywhere would dilute the writers' gain.
// The lead stays where an option or an operator has put it: see followsPreference.
type originTracker struct {
	fresh   map[id.Node]uint64 // proposals since the last look
	reads   map[id.Node]uint64 // rounds, since the last look with proposals
	weights originWeights      // of the writers
	readers originWeights
	center  string // where most of them come from, not the leader's own; empty: nowhere
	looks   int    // in a row

	writersGain, callersGain gainTracker
}

// originWeights count the recent calls of each node.
type originWeights map[id.Node]uint64

// add lets the weights decay, and moves the fresh counts into them.
func (ws *originWeights) add(fresh map[id.Node]uint64) {
	for node, w := range *ws {
		if w < originDecay { // this has become nothing
			delete(*ws, node)
			continue
		}
		(*ws)[node] = w - w/originDecay
	}
	for node, n := range fresh {
		lazymap.Put(ws, node, (*ws)[node]+n*originUnit)
	}
	clear(fresh)
}

// bySite adds up the weights of the known nodes by data center.
func (ws originWeights) bySite(centers map[id.Node]string) map[string]uint64 {
	sums := make(map[string]uint64)
	for node, w := range ws {
		if center, known := centers[node]; known {
			sums[center] += w
		}
	}
	return sums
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

// OnRead counts a round of reads that a node has asked the leader for. Under a read delay, no caller waits for it.
func (b *Rebalancer) OnRead(st *grouplog.State, node id.Node) {
	if node.IsZero() || st.Options.ReadDelay > 0 {
		return
	}
	p := &b.origins
	lazymap.Put(&p.reads, node, p.reads[node]+1)
	if p.reads[node] <= maxFreshReads && len(p.reads) <= 2*len(st.Members) {
		return
	}
	for node := range p.reads { // halving keeps the proportions, and forgets former members
		if p.reads[node] /= 2; p.reads[node] == 0 {
			delete(p.reads, node)
		}
	}
}

// observe takes in what was proposed since the last time, and tells whether the
// lead is to go to another data center. own is the leader's.
func (p *originTracker) observe(centers map[id.Node]string, own string) (to string, move bool) {
	if len(p.fresh) == 0 {
		return "", false
	}
	p.weights.add(p.fresh)
	p.readers.add(p.reads)
	all := uint64(0)
	for _, w := range p.weights {
		all += w
	}
	most := ""
	for center, sum := range p.weights.bySite(centers) {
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

// tick hands the lead over, if it is time. A look without writes changes nothing.
func (p *originTracker) tick(g *pass, b *Rebalancer) {
	if len(p.fresh) == 0 {
		return
	}
	busiest, mostlyThere := p.observe(g.Centers, g.Centers[g.Config.Node])
	voters := b.workingVoters(g)
	if g.ChosenByOperator || g.followsPreference(voters) {
		return
	}
	waits := p.estimate(g, voters)
	callersGain, writersGain := p.callersGain.observe(waits.calls, g.Self, g.Now), p.writersGain.observe(waits.writes, g.Self, g.Now)
	hasReason := callersGain || writersGain || mostlyThere
	if !hasReason || !b.mayMoveLead(g) {
		return
	}
	transfer := func(r id.Replica, what string, means meanWaits) {
		g.transferLead(r, fmt.Sprintf("%s would wait %v instead of %v with the leader in data center %s",
			what, means[r].Round(time.Millisecond), means[g.Self].Round(time.Millisecond), g.Centers[g.State.Members[r]]))
	}
	// If no candidate fits, one may at the next look.
	candidates := slices.DeleteFunc(p.candidates(g, b), func(r id.Replica) bool { return waits.readersVeto(r, g.Self) })
	if r := fastest(candidates, waits.writes, g.Self); writersGain && r != 0 {
		transfer(r, "writes", waits.writes)
		return
	}
	if r := fastest(candidates, waits.calls, g.Self); callersGain && r != 0 {
		transfer(r, "writes and reads", waits.calls)
		return
	}
	i := slices.IndexFunc(candidates, func(r id.Replica) bool { return g.Centers[g.State.Members[r]] == busiest })
	if mostlyThere && i >= 0 && !waits.writes.isSlower(candidates[i], g.Self) {
		g.transferLead(candidates[i], "most proposals come from data center "+busiest)
	}
}

// followsPreference reports whether a preferred data center decides where the leader is. One without a working voter
// cannot lead, so the callers decide meanwhile. Of two sites, only an operator moves the leadership to the standby.
func (g *pass) followsPreference(working []voterSite) bool {
	preferred, _ := g.preferred()
	isThere := func(v voterSite) bool { return placement.SameDataCenter(v.site, preferred) }
	return preferred != "" && (g.Sites != nil || slices.ContainsFunc(working, isThere))
}

func (p *originTracker) estimate(g *pass, voters []voterSite) estimates {
	return g.estimateWaits(voters, p.weights.bySite(g.Centers), p.readers.bySite(g.Centers))
}

// mayMoveLead reports whether nothing else is going on that a move for the writers' sake would disturb.
func (b *Rebalancer) mayMoveLead(g *pass) bool {
	switch {
	case grouplog.IsJoint(g.State.Conf) || g.ChangePending:
		return false
	case !b.betterSince.IsZero() || b.awaitsListed:
		// The voters are to be moved, perhaps the one over there: who leads hands
		// over before it is, and must not be handed the lead for that again.
		return false
	case b.repairing || g.SessionsMissing:
		// Each leader begins the grace periods anew: with a lead that swings none would end.
		return false
	}
	return g.Now.Sub(g.TransferredAt) >= originRetry
}

// candidates lists the other voters that are fit to lead, those from whose nodes most proposals come first.
func (p *originTracker) candidates(g *pass, b *Rebalancer) (fit []id.Replica) {
	degraded := g.degradedNodes()
	for _, pr := range g.Progress {
		r := pr.Replica
		node := g.State.Members[r]
		center, stays := g.Centers[node]
		drained := slices.ContainsFunc(g.Nodes, func(n api.Node) bool { return n.ID == node && n.Drained })
		wouldHandBack := !stays || drained || !g.State.Options.Placement().Allows(center) // see handOverLead
		slow := slices.Contains(degraded, node) || b.lag.isSlow(g, r)
		// Raft clears Active once in each election timeout, but whoever has the latest write has answered just now.
		current := (pr.Active || pr.Match >= g.Commit) && b.hasCaughtUp(g.Now, &pr)
		if r != g.Self && !pr.IsLearner && current && !wouldHandBack && !slow {
			fit = append(fit, r)
		}
	}
	slices.SortStableFunc(fit, func(x, y id.Replica) int {
		return cmp.Compare(p.weights[g.State.Members[y]], p.weights[g.State.Members[x]])
	})
	return fit
}

// fastest returns the first candidate that is clearly faster than self, and than which no other one clearly is, or 0.
func fastest(candidates []id.Replica, waits meanWaits, self id.Replica) id.Replica {
	best := self
	for _, r := range candidates {
		if wait, known := waits[r]; known && planner.IsFaster(wait, waits[best]) {
			best = r
		}
	}
	if best == self {
		return 0
	}
	return best
}
