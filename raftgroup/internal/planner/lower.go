package planner

import (
	"cmp"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/internal/placement"
)

// lowerAsWished lowers the number of voters where an operator wished for fewer. While
// all voters are well there is no hurry: like a move it waits, and a mistake can
// be undone. Where one has to be replaced, it need not be if enough others stay;
// and where too few stay and nobody can join them, those that had to go the
// least stay for now. So fewer voters can always be wished, whatever is lost.
func (v *View) lowerAsWished(d *Decision) bool {
	want, why := wishedVoters(v.Options), "fewer voters are desired"
	if len(v.Voters) <= want {
		return false
	}
	d.Better = true
	if len(v.bad) == 0 {
		near := slices.DeleteFunc(slices.Clone(v.Voters), v.cutOff)
		return (v.MayMove || v.MayRespread && v.capped) && (v.waitsFor(d, why, near) || v.lower(d, want, why))
	}
	if len(v.good) < want && v.replaceable() {
		return false
	}
	return v.lower(d, want, why)
}

// replaceable reports whether a node can get a voter in place of one that has to
// go, now, or when it has been asked again.
func (v *View) replaceable() bool {
	if node, ok := v.pick(v.nodesOf(v.good)); ok && v.GivenUp[node] == 0 {
		return true
	}
	node, rests := v.avoidedNode(v.nodesOf(v.good))
	return rests && v.GivenUp[node] == 0
}

// lowerForLeaving lowers the number of voters when a node leaves in order and nobody can
// take its place: to as many as the leaving ones alone make necessary. With
// another voter lost, or cut off from this leader, it does so only if those that
// are left can lose one more; else it waits for that one: what the leaving one has
// might be the only other copy that is whole. Where few would be left, that must have been so
// for a while: gossip may have lost sight of a spare node for a moment, and one
// voter loses everything with its node.
func (v *View) lowerForLeaving(d *Decision) bool {
	stay, there, cut := v.remaining()
	want, why := placement.VoterTarget(len(stay), wishedVoters(v.Options)), "a node leaves, and no other can take its place"
	missing := len(there) < len(stay)
	switch {
	case len(stay) == len(v.Voters) || len(there) == 0:
		return false
	case missing && min(len(there), want) <= majority.Of(want):
		return v.waitsFor(d, why, cut)
	}
	// Whether somebody is heard at this very look has no say in it: raft counts anew
	// in each election time-out, and looks that always fall behind that would begin
	// the wait again for ever.
	d.NoSpare = want < FewVoters && want < len(v.Voters)
	if d.NoSpare {
		if spare, ok := v.downSpare(stay); ok {
			d.Waits, d.Pending = fmt.Sprintf("%s; waiting for node %s, which is down: start it, or remove it", why, spare), true
			return true
		}
	}
	if v.waitsFor(d, why, there) {
		return true
	}
	if d.NoSpare && !v.NoSpareLong {
		d.Waits, d.Pending = why+"; waiting for one that may come", true
		return true
	}
	return v.lower(d, want, why)
}

// downSpare returns a node that is down, and whose return would save a leave from ending with one voter.
// The removal of a node does not wait for it, because that is how an operator accepts fewer voters.
func (v *View) downSpare(stay []id.Replica) (_ id.Node, ok bool) {
	leaves := slices.ContainsFunc(v.Voters, func(r id.Replica) bool { return v.urgency(r) == voterLeaves })
	if !leaves || v.DownVoters == nil || wishedVoters(v.Options) < FewVoters {
		return id.Node{}, false
	}
	voting := v.nodesOf(v.Voters)
	spares := slices.DeleteFunc(v.DownVoters(v.Options.Placement().Allows), func(n id.Node) bool { return slices.Contains(voting, n) })
	if len(spares) == 0 || len(stay)+len(spares) < FewVoters {
		return id.Node{}, false
	}
	return spares[0], true
}

// remaining lists the voters whose nodes neither leave nor were removed; of these, those that are
// not lost, and can be counted on; and those that are cut off from this leader.
func (v *View) remaining() (stay, there, cut []id.Replica) {
	for _, r := range v.Voters {
		switch how := v.urgency(r); {
		case how == voterLeaves, how == voterLost && v.Removed[r]:
			continue
		case v.cutOff(r):
			cut = append(cut, r)
		case how < voterLeaves: // the options do not allow it, and yet nobody can take its place
			there = append(there, r)
		}
		stay = append(stay, r)
	}
	return stay, there, cut
}

// cutOff reports whether this leader has not heard of a voter for as long as a
// dead one is given, although gossip sees its node: a link may be cut for hours.
func (v *View) cutOff(r id.Replica) bool {
	_, live := v.where[v.Members[r]]
	return live && v.Unreachable[r] && !v.Active[r] && !v.Lost[r]
}

// waitsFor has a change wait as long as one of those voters is not there, which may be back soon.
func (v *View) waitsFor(d *Decision, why string, voters []id.Replica) bool {
	for _, r := range voters {
		_, live := v.where[v.Members[r]]
		if live && v.Active[r] {
			continue
		}
		d.Waits = fmt.Sprintf("%s; waiting for replica %d", why, r)
		if live && v.Silent[r] {
			d.Waits += fmt.Sprintf(": the leader does not hear from it, although its node %s is alive", v.Members[r])
		}
		return true
	}
	return false
}

// lower keeps want of the voters, makes learners of the others that could stay,
// and removes those that are not to be there.
func (v *View) lower(d *Decision, want int, why string) bool {
	better := slices.DeleteFunc(slices.Clone(v.Voters), func(r id.Replica) bool { return v.urgency(r) >= v.urgency(v.Self) })
	if len(better) > 0 {
		d.Pending = true
		if !slices.ContainsFunc(better, func(r id.Replica) bool { return v.Active[r] }) {
			return v.waitsFor(d, why, better)
		}
		d.Waits = why + "; another replica has to lead first"
		return true
	}
	keep := v.keepVoters(want)
	if !v.isSafe(keep, true) {
		d.Pending = true
		return v.waitsFor(d, why, keep)
	}
	if v.waitsForWrite(d, why, keep) {
		return true
	}
	for _, r := range v.Voters {
		switch {
		case slices.Contains(keep, r):
		case slices.Contains(v.good, r):
			d.Change = append(d.Change, SingleChange(raftpb.ConfChangeAddLearnerNode, r))
		default:
			d.Change = append(d.Change, v.dismiss(r, keep))
		}
	}
	d.Why, d.Waits = why, why
	return true
}

// keepVoters picks the voters that stay when there are to be fewer: the leader, and
// those that have to go the least, of them those that are there, and of them
// those that spread the voters most.
func (v *View) keepVoters(want int) []id.Replica {
	keep := []id.Replica{v.Self}
	for len(keep) < want {
		var best id.Replica
		for _, r := range v.Voters {
			if slices.Contains(keep, r) {
				continue
			}
			spread := func(r id.Replica) placement.Spread {
				return placement.SpreadOf(append(v.nodesOf(keep), v.Members[r]), v.usable)
			}
			worse := 0
			if best != 0 {
				worse = cmp.Or(cmp.Compare(v.urgency(r), v.urgency(best)), cmp.Compare(score(!v.counts(r)), score(!v.counts(best))))
			}
			if best == 0 || worse < 0 || worse == 0 && v.prefer(v.Members[r], v.Members[best], spread(r), spread(best)) {
				best = r
			}
		}
		keep = append(keep, best)
	}
	return keep
}
