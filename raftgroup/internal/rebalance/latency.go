package rebalance

import (
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/raftgroup/internal/planner"
)

// The leader estimates, for each voter, how long the group's writers would wait if that voter led. The estimates only
// choose the target of an ordinary leadership transfer, so a wrong one costs latency and nothing else.

const (
	// A voter at which writers would wait half as long gets the lead after halvedLooks looks with writes, and halvedTime.
	// That serves structures that change a few times a minute. A smaller gain must last for originLooks.
	halvedLooks = 3
	halvedTime  = 10 * time.Second
)

// writeWaits are the writers' mean waits, by the voter that would lead. A voter without an estimate is missing.
type writeWaits map[id.Replica]time.Duration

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

// estimateWaits estimates the waits of writers, whose weights are given by data center. It returns nil if all of them
// are beside this leader, since no other voter could then do much better, and the nodes need not measure anything.
func (g *pass) estimateWaits(voters []voterSite, writers map[string]uint64) writeWaits {
	_, writesHere := writers[g.Centers[g.Config.Node]]
	onlyHere := len(writers) == 1 && writesHere
	if len(writers) == 0 || onlyHere || !g.hasDistantVoter() {
		return nil
	}
	waits := make(writeWaits, len(voters))
	for _, leader := range voters {
		trip := func(site string) (time.Duration, bool) {
			if site == leader.site {
				return 0, true
			}
			return g.Probes.RoundTrip(g.State.Members[leader.replica], site)
		}
		followers := slices.DeleteFunc(slices.Clone(voters), func(v voterSite) bool { return v == leader })
		if wait, known := meanWait(leader.site, followers, majority.Of(len(g.State.Conf.GetVoters()))-1, writers, trip); known {
			waits[leader.replica] = wait
		}
	}
	return waits
}

// meanWait is the writers' mean wait for a leader in a site that needs the acknowledgements of so many followers.
// trip returns its round trip to a site.
func meanWait(site string, followers []voterSite, needed int, writers map[string]uint64, trip func(string) (time.Duration, bool)) (_ time.Duration, known bool) {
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
	for _, writer := range slices.Sorted(maps.Keys(writers)) { // a sum of floats depends on its order
		wait := to(writer) + acknowledged(followers, needed)
		if i := slices.IndexFunc(followers, func(f voterSite) bool { return f.site == writer }); i >= 0 && writer != site {
			// With a commit hint, the voter beside the writer counts its own disk.
			wait = to(writer) + acknowledged(slices.Delete(slices.Clone(followers), i, i+1), needed-1)
		}
		sum += float64(writers[writer]) * float64(wait)
		weights += float64(writers[writer])
	}
	return time.Duration(sum / max(weights, 1)), known
}

// isSlower reports whether writers are known to wait noticeably longer at one voter than at another. The margin is half
// that of planner.IsFaster, so that a move which this allows is not undone.
func (w writeWaits) isSlower(r, than id.Replica) bool {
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

// gainTracker notices that writers would wait less at another voter. It need not be the same voter at each look.
type gainTracker struct{ faster, halved streak }

// observe takes the estimates of a look with writes, and reports whether the gain has lasted long enough for a move.
func (t *gainTracker) observe(waits writeWaits, self id.Replica, now time.Time) bool {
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
	waits := g.estimateWaits(voters, b.origins.weightsBySite(g.Centers))
	if len(waits) > 0 && len(waits) == len(voters) {
		return waits
	}
	waits = make(writeWaits, len(voters))
	for _, v := range voters {
		if trip, known := g.Config.RTT(g.State.Members[v.replica]); known {
			waits[v.replica] = trip
		}
	}
	return waits
}
