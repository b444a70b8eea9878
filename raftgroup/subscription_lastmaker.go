package raftgroup

// makerWait is how long a subscription that ends waits for the leader to name a maker, and then for its
// snapshot to be stored and fetched. A look of the leader's may come just too early for its next request.
const makerWait = changeRetry + 2*dutyInterval

// keepsAsMaker reports whether a subscription that would end is to stay for the sake of a snapshot. Where
// all subscriptions are short, no request would ever be in time for one; and where their processes end with
// them, nobody could fetch what they have made.
func (g *Group) keepsAsMaker(sub *Subscription) bool {
	if g.rn == nil || g.failure != nil || g.state.Deleted || sub.prop.Session == 0 {
		return false
	}
	request, asked := g.state.Request, false
	if request != nil {
		_, asked, _ = g.state.Sessions.Last(request.Session)
	}
	switch {
	case asked && request.Session == sub.prop.Session:
		if sub.deliveredIndex.Load() < request.Index { // it has to come there before it ends, and as that session
			sub.keptSince = g.now
		}
	case g.isOnlyHolder(sub.prop.Session), !asked && g.state.SnapshotDue():
	default:
		return false
	}
	trackSince(&sub.keptSince, true, g.now)
	return g.now.Sub(sub.keptSince) < makerWait
}

// isOnlyHolder reports whether the newest snapshot was made on this node, behind an index, and no other
// member has fetched it yet.
func (g *Group) isOnlyHolder(behind uint64) bool {
	newest := g.state.Announced
	return newest.Node == g.host.cfg.Node && newest.Ref.Index > behind && len(g.state.Members) > 1 && g.files.sent.Load() != newest.Ref.Index
}
