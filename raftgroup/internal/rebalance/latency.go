package rebalance

import (
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/raftgroup/internal/planner"
)

// The leader estimates, for each voter, how long the group's callers would wait if that voter led. The estimates only
// choose the target of an ordinary leadership transfer, so a wrong one costs latency and nothing else.

const (
	// A voter at which writers would wait half as long gets the lead after halvedLooks looks with writes, and halvedTime.
	// That serves structures that change a few times a minute. A smaller gain must last for originLooks.
	halvedLooks = 3
	halvedTime  = 10 * time.Second
)

// meanWaits are the mean waits of some callers, by the voter that would lead. A voter without an estimate is missing.
type meanWaits map[id.Replica]time.Duration

// estimates are the mean waits of the writers, of the readers, and of both together.
type estimates struct{ writes, reads, calls meanWaits }

// readersVeto reports whether a move would slow the readers noticeably, and by more than the writers gain.
func (e estimates) readersVeto(to, from id.Replica) bool {
	return e.reads.isSlower(to, from) && e.calls[to] > e.calls[from]
}

// voterSite is a voter that takes part in commits.
type voterSite struct {
	replica id.Replica
	site    string
}

// workingVoters lists the voters that are live and well.
func (b *Rebalancer) workingVoters(g *pass) (voters []voterSite) {
	for _, v := range g.State.Conf.GetVoters() {
		r := id.Replica(v)
		if site, stays := g.Centers[g.State.Members[r]]; stays && (r == g.Self || !b.IsUnwell(r)) {
			voters = append(voters, voterSite{r, site})
		}
	}
	return voters
}

// hasDistantVoter reports whether the leader's place matters.
func (g *pass) hasDistantVoter() bool {
	return g.Config.Distant != nil && slices.ContainsFunc(g.State.Conf.GetVoters(), func(v uint64) bool {
		return id.Replica(v) != g.Self && g.Config.Distant(g.State.Members[id.Replica(v)])
	})
}

// estimateWaits estimates the waits of writers and readers, whose weights are given by data center. There are no estimates
// if all of them are beside this leader, since no other voter could then do much better, and the nodes need not measure anything.
func (g *pass) estimateWaits(voters []voterSite, writers, readers map[string]uint64) (e estimates) {
	own := g.Centers[g.Config.Node]
	written, read := total(writers), total(readers)
	onlyHere := writers[own] == written && readers[own] == read
	if written == 0 || onlyHere || !g.hasDistantVoter() {
		return e
	}
	e = estimates{writes: meanWaits{}, reads: meanWaits{}, calls: meanWaits{}}
	needed := majority.Of(len(g.State.Conf.GetVoters())) - 1
	for _, leader := range voters {
		trip := func(site string) (time.Duration, bool) {
			if site == leader.site {
				return 0, true
			}
			return g.Probes.RoundTrip(g.State.Members[leader.replica], site)
		}
		followers := slices.DeleteFunc(slices.Clone(voters), func(v voterSite) bool { return v == leader })
		// With a commit hint, the voter beside a writer counts its own disk. The ReadIndex request of the voter beside
		// a reader confirms the leader only if the two are a majority.
		write, writeKnown := meanWait(leader.site, followers, needed, true, writers, trip)
		if !writeKnown {
			continue
		}
		e.writes[leader.replica] = write
		if get, known := meanWait(leader.site, followers, needed, needed == 1, readers, trip); known {
			e.reads[leader.replica] = get
			e.calls[leader.replica] = write + time.Duration(float64(get-write)*float64(read)/float64(written+read))
		}
	}
	return e
}

func total(weights map[string]uint64) (sum uint64) {
	for _, w := range weights {
		sum += w
	}
	return sum
}

// meanWait is the callers' mean wait for a leader in a site that needs the acknowledgements of so many followers.
// With nearCounts, the follower beside a caller is one of those, and takes no time. trip returns the leader's round trip to a site.
func meanWait(site string, followers []voterSite, needed int, nearCounts bool, callers map[string]uint64, trip func(string) (time.Duration, bool)) (_ time.Duration, known bool) {
	known = len(followers) >= needed
	to := func(site string) time.Duration {
		d, ok := trip(site)
		known = known && ok
		return d
	}
	// acknowledged is when n of some followers have answered.
	acknowledged := func(followers []voterSite, n int) time.Duration {
		trips := []time.Duration{0}
		for _, f := range followers {
			trips = append(trips, to(f.site))
		}
		slices.Sort(trips)
		return trips[min(max(n, 0), len(followers))]
	}
	var sum, weights float64
	for _, caller := range slices.Sorted(maps.Keys(callers)) { // a sum of floats depends on its order
		wait := to(caller) + acknowledged(followers, needed)
		if i := slices.IndexFunc(followers, func(f voterSite) bool { return f.site == caller }); nearCounts && i >= 0 && caller != site {
			wait = to(caller) + acknowledged(slices.Delete(slices.Clone(followers), i, i+1), needed-1)
		}
		sum += float64(callers[caller]) * float64(wait)
		weights += float64(callers[caller])
	}
	return time.Duration(sum / max(weights, 1)), known
}

// isSlower reports whether callers are known to wait noticeably longer at one voter than at another. The margin is half
// that of planner.IsFaster, so that a move which this allows is not undone.
func (w meanWaits) isSlower(r, than id.Replica) bool {
	wait, known := w[r]
	other, otherKnown := w[than]
	return known && otherKnown && wait > other && planner.IsFaster(other, other+2*(wait-other))
}

// streak counts the looks in a row at which something was so.
type streak struct {
	looks int
	since time.Time
}

func (s *streak) observe(so bool, now time.Time) {
	switch {
	case !so:
		*s = streak{}
	case s.looks == 0:
		*s = streak{looks: 1, since: now}
	default:
		s.looks++
	}
}

// gainTracker notices that callers would wait less at another voter. It need not be the same voter at each look.
type gainTracker struct{ faster, halved streak }

// observe takes the estimates of a look with writes, and reports whether the gain has lasted long enough for a move.
func (t *gainTracker) observe(waits meanWaits, self id.Replica, now time.Time) bool {
	own, known := waits[self]
	least := own
	for _, wait := range waits {
		least = min(least, wait)
	}
	faster := known && planner.IsFaster(least, own)
	t.faster.observe(faster, now)
	t.halved.observe(faster && least <= own/2, now)
	return t.faster.looks >= originLooks || t.halved.looks >= halvedLooks && now.Sub(t.halved.since) >= halvedTime
}

// successorWaits estimates the waits under this leader's successors. This voter counts, because it returns or is
// replaced. Unless all voters have an estimate, the result is the round trips from here, where the writers probably are.
func (b *Rebalancer) successorWaits(g *pass) map[id.Replica]time.Duration {
	if !g.hasDistantVoter() || g.Config.RTT == nil {
		return nil
	}
	voters := b.workingVoters(g)
	waits := b.origins.estimate(g, voters).calls
	if len(waits) > 0 && len(waits) == len(voters) {
		return waits
	}
	waits = make(meanWaits, len(voters))
	for _, v := range voters {
		if trip, known := g.Config.RTT(g.State.Members[v.replica]); known {
			waits[v.replica] = trip
		}
	}
	return waits
}
