package replica

import (
	"time"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// optionsRaise is the raise of the feature level that a group's options need. Only such groups have it.
type optionsRaise struct {
	level     levelRequest
	blockedAt time.Time // when older nodes were last seen to prevent the raise for the genesis
}

// isIdle reports false while the wait for a member of unknown level runs, which outlasts the group's activity.
func (r *optionsRaise) isIdle() bool { return r == nil || r.level.unknownSince.IsZero() }

func optionsRaiseOf(g *Replica) *optionsRaise {
	if g.optionsRaise == nil {
		g.optionsRaise = new(optionsRaise)
	}
	return g.optionsRaise
}

// raiseForGenesis proposes the level that the list of data centers in the genesis needs.
func raiseForGenesis(g *Replica) {
	want := g.state.NeededLevel()
	if want == g.state.Level || g.state.Deleted {
		return
	}
	if r := optionsRaiseOf(g); g.now.Sub(r.blockedAt) >= upgradeCheck && r.level.raise(g, want) != nil {
		r.blockedAt = g.now
	}
}

// awaitsGenesisOptions reports whether an option of the genesis is about to take effect. Sessions wait for that:
// a raise changes how entries are stamped, so a change that crossed it would have to be proposed again.
func awaitsGenesisOptions(g *Replica) bool {
	return awaitsReadDelay(g) || g.state.Level < g.state.NeededLevel() && optionsRaiseOf(g).blockedAt.IsZero()
}

// prepareAlter returns a change in the form that the group's feature level allows. If there is none, it
// proposes the raise and returns false, with the nodes that prevent it, if any. Clearing an option that is not set
// raises nothing: prepareAlter omits it, and the caller checks IsAnyUncleared once the rest is applied.
func prepareAlter(g *Replica, c api.OptionsChange) (_ api.OptionsChange, ready bool, blocked *api.UpgradeError) {
	for _, gated := range grouplog.GatedOptions {
		switch {
		case !gated.IsIn(c):
		case !gated.IsSet(c.Options) && !gated.IsSet(g.state.Options):
			c = gated.Omit(c)
		case g.state.Level < gated.Level:
			return c, false, optionsRaiseOf(g).level.raise(g, gated.Level)
		}
	}
	return c, true, nil
}
