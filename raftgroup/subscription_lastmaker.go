package raftgroup

import (
	"math"
	"time"
)

// makerWait is how long a subscription that ends waits for the leader to name a maker, and then for its
// snapshot to be fetched. A look of the leader's may come just too early for its next request.
const makerWait = changeRetry + 2*dutyInterval

// neverMakes is Subscription.failedMake of a state machine that has failed.
const neverMakes = math.MaxUint64

// keptMaker is how far a subscription has come that stays for a snapshot. It stays for one request: in a busy
// group the next one is due at once.
type keptMaker struct {
	since   time.Time // makerWait counts from here
	request uint64    // index of the one that has named it; 0: none has
	namedAt time.Time
}

// keepsAsMaker reports whether a subscription that would end is to stay for the sake of a snapshot. Where
// all subscriptions are short, no request would ever be in time for one; and where their processes end with
// them, nobody could fetch what they have made.
func (g *Group) keepsAsMaker(sub *Subscription) bool {
	if g.rn == nil || g.failure != nil || g.state.Deleted || sub.prop.Session == 0 || sub.failedMake.Load() == neverMakes {
		return false
	}
	request, asked := g.state.Request, false
	if request != nil {
		_, asked, _ = g.state.Sessions.Last(request.Session)
	}
	k := &sub.kept
	if asked && request.Session == sub.prop.Session && k.request == 0 {
		*k = keptMaker{since: g.now, request: request.Index, namedAt: g.now}
	}
	switch {
	case k.request != 0 && k.request == sub.failedMake.Load():
		return false
	case asked && request.Index == k.request:
		// Delivery has to come there as that session, and make it, in the time that any maker has.
		if g.now.Sub(k.namedAt) < g.host.cfg.SnapshotTimeout {
			k.since = g.now
		}
	case g.isOnlyHolder(sub.prop.Session), k.request == 0 && !asked && g.state.SnapshotDue():
	default:
		return false
	}
	trackSince(&k.since, true, g.now)
	return g.now.Sub(k.since) < makerWait
}

// isOnlyHolder reports whether the newest snapshot was made on this node, behind an index, and no other
// member has fetched it yet.
func (g *Group) isOnlyHolder(behind uint64) bool {
	newest := g.state.Announced
	return newest.Node == g.host.cfg.Node && newest.Ref.Index > behind && len(g.state.Members) > 1 && g.files.sent.Load() != newest.Ref.Index
}
