package replica

import (
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// raiseForGenesis proposes the level that the list of data centers in the genesis needs.
func raiseForGenesis(g *Replica) {
	if want := g.state.NeededLevel(); want > g.state.Level && !g.state.Deleted {
		g.raiseUnsurveyed(&g.optionsRaise, want)
	}
}

// awaitsGenesisOptions reports whether an option of the genesis is about to take effect. Sessions wait for that:
// a raise changes how entries are stamped, so a change that crossed it would have to be proposed again.
func awaitsGenesisOptions(g *Replica) bool {
	return g.state.NeedsReadDelay() || g.state.Level < g.state.NeededLevel()
}

// prepareAlter returns a change in the form that the group's feature level allows. If there is none, it
// proposes the raise and returns false. Clearing an option that is not set raises nothing, because a raised group
// depends on the nodes' clocks. So prepareAlter omits it, and the caller checks IsAnyUncleared once the rest is applied.
func prepareAlter(g *Replica, c api.OptionsChange) (_ api.OptionsChange, ready bool) {
	for _, gated := range grouplog.GatedOptions {
		switch {
		case !gated.IsIn(c):
		case !gated.IsSet(c.Options) && !gated.IsSet(g.state.Options):
			c = gated.Omit(c)
		case g.state.Level < gated.Level:
			g.raiseUnsurveyed(&g.optionsRaise, gated.Level)
			return c, false
		}
	}
	return c, true
}
