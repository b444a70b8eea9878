package planner

import (
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/placement"
)

// successor picks who should lead instead of this replica: one of those voters,
// which has what has been committed. It waits for a healthy voter rather than pick a degraded one.
// The preferred data center comes first, then the writers' waits, and then placement's order.
func (v *View) successor(of []id.Replica) id.Replica {
	if slices.ContainsFunc(of, func(r id.Replica) bool { return r != v.Self && v.isFitToLead(r) }) {
		of = slices.DeleteFunc(slices.Clone(of), v.isDegraded)
	}
	var waits map[id.Replica]time.Duration
	if v.WriteWaits != nil {
		waits = v.WriteWaits()
	}
	var best id.Replica
	isBetter := func(r id.Replica) bool {
		wait, known := waits[r]
		return known && IsFaster(wait, waits[best]) && v.isPreferred(v.Members[r]) == v.isPreferred(v.Members[best])
	}
	for _, node := range placement.Leaders(v.Structure, v.nodesOf(of), v.usable, v.Options.Placement()) {
		for _, r := range of {
			canSucceed := r != v.Self && v.Members[r] == node && v.CaughtUp[r]
			if canSucceed && (best == 0 || isBetter(r)) {
				best = r
			}
		}
	}
	return best
}

// Successor picks who of some voters should lead instead of this replica, or 0, without a Decision.
func (v *View) Successor(of []id.Replica) id.Replica {
	v.derive()
	return v.successor(of)
}

// minGain is the least that writers must gain from another leader. Smaller differences are jitter.
const minGain = 5 * time.Millisecond

// IsFaster reports whether a wait is so much shorter than another that it decides who leads: by a fifth, and by minGain.
func IsFaster(wait, than time.Duration) bool { return than-wait >= max(than/5, minGain) }

func (v *View) isDegraded(r id.Replica) bool { return slices.Contains(v.Degraded, v.Members[r]) }

// isFitToLead reports whether placement may move the lead to a voter.
func (v *View) isFitToLead(r id.Replica) bool {
	return !v.Silent[r] && !v.Behind[r] && !v.isDegraded(r)
}

// handOverLead hands the lead over before this replica has to go: to a voter that
// stays; without one, to one that has to go less than this one does.
func (v *View) handOverLead(d *Decision) bool {
	for least := range v.urgency(v.Self) {
		var of []id.Replica
		for _, r := range v.Voters {
			if v.urgency(r) == least {
				of = append(of, r)
			}
		}
		if d.Transfer = v.successor(of); d.Transfer != 0 {
			d.Why = "this node is not to hold the replica any more"
			d.Waits, d.Pending = v.whyReplace(v.Self)+": it is transferring leadership", true
			return true
		}
	}
	return false
}

// leadAsWished hands the lead to the data center that the options prefer, when a voter there has
// been well for a while. Moves of voters come first: each new leader begins their waits anew,
// and one whose own voter is to move hands the lead over for that.
func (v *View) leadAsWished(d *Decision) {
	want := v.Options.PreferredDataCenter
	if want == "" || v.isPreferred(v.Members[v.Self]) || d.Better || d.Pending || d.Transfer != 0 || len(d.Place) > 0 || len(d.Change) > 0 {
		return
	}
	there := slices.DeleteFunc(slices.Clone(v.good), func(r id.Replica) bool {
		return !v.isPreferred(v.Members[r]) || !v.isFitToLead(r)
	})
	if len(there) == 0 {
		return
	}
	d.LeadElsewhere, d.Pending = true, true
	if v.LeadElsewhereLong {
		d.Transfer, d.Why = v.successor(there), "the leader is to be in data center "+want
	}
}

// ReplaceSlowLeader adds a leadership transfer to a decision, because the leader's disk or links are very slow.
func (v *View) ReplaceSlowLeader(d *Decision, why string) {
	if d.Transfer != 0 {
		return
	}
	v.derive() // Decide does not during a joint change
	if to := v.successor(v.good); to != 0 {
		d.Transfer, d.Why, d.Pending = to, why, true
	}
}
