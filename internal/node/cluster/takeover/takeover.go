// Package takeover makes a replacement node wait for the structures that it is to take over.
//
// Such a node has no replica of them until their leaders give up the lost voter, and it may never have heard of the
// lost node. So it surveys the voting nodes, whose status reports list the members of each group.
package takeover

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/node/cluster/peers"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/internal/transport"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// relistAfter is how long one list of structures is waited for. Some may be deleted meanwhile.
const relistAfter = 15 * time.Second

// Gate is one node's wait.
type Gate struct {
	Host      *raftgroup.Host
	Catalog   *catalog.Service
	Transport *transport.Transport
	Peers     *peers.View
	// Report returns this node's answer to rpc.MethodReport.
	Report func(context.Context) ([]byte, error)
}

// Await returns when the structures that this node is to take over can lose a node, and reports whether there were
// any. Its error is a *raftgroup.UnhealthyError.
func (g Gate) Await(ctx context.Context) (waited bool, _ error) {
	var last error
	for {
		groups, err := g.find(ctx)
		switch {
		case last != nil && (err != nil || ctx.Err() != nil):
			return true, last // it says more
		case err != nil:
			return false, &raftgroup.UnhealthyError{Err: err}
		case len(groups) == 0:
			return last != nil, nil
		}
		round, cancel := context.WithTimeout(ctx, relistAfter)
		last = g.Host.AwaitOthersHealthy(round, groups)
		cancel()
		if last == nil || ctx.Err() != nil || errors.Is(last, api.ErrClosed) {
			return true, last
		}
	}
}

// find returns the groups without a replica here that seem to lack a voter which this node may have to supply.
func (g Gate) find(ctx context.Context) (groups []id.Group, _ error) {
	live := g.Peers.LiveVoters()
	if !slices.ContainsFunc(live, func(n placement.Node) bool { return n.ID == g.Peers.Self }) {
		return nil, nil
	}
	records, err := g.Catalog.ListStale(ctx)
	if err != nil {
		return nil, err
	}
	records = slices.DeleteFunc(records, func(r catalog.Record) bool {
		return g.holds(r.Structure) || r.Options.WithDefaults().Voters < peers.FirstVoters || len(membersOf(r)) < peers.FirstVoters ||
			!r.Options.Placement().Allows(g.Peers.DataCenter)
	})
	// The catalog has no record of its voters, so its leader is asked in any case.
	if holders := g.Peers.Holders(catalog.ID); !g.holds(catalog.ID) && len(holders) > 0 && g.isNext(catalog.ID, api.Options{}, holders, 1, live) {
		groups = append(groups, id.Group{Structure: catalog.ID, Incarnation: g.Peers.Incarnations(catalog.ID)[holders[0]]})
	}
	if len(records) == 0 {
		return groups, nil
	}
	c := g.survey(ctx)
	for _, r := range records {
		voters := votersOf(c.groups[r.Structure])
		keep, lacking := c.split(voters)
		if len(keep)+lacking == 0 { // no replica has reported
			keep, lacking = c.split(membersOf(r))
			// A record can be some seconds old. If a member holds no replica, the voter may have moved to a lost node.
			if holders := g.Peers.Holders(r.Structure); slices.ContainsFunc(keep, func(n id.Node) bool { return !slices.Contains(holders, n) }) {
				lacking = max(lacking, 1)
			}
		}
		needsVoter := lacking > 0 && len(keep) > 0
		if needsVoter && (g.inherits(voters) || g.isNext(r.Structure, r.Options, keep, lacking, c.live)) {
			groups = append(groups, r.Group())
		}
	}
	return groups, nil
}

func (g Gate) holds(s id.Structure) bool {
	_, here := g.Host.Group(s)
	return here
}

// membersOf returns the nodes of a structure's voters, and perhaps of some learners.
func membersOf(r catalog.Record) []id.Node {
	if r.Hint != nil {
		return slices.Collect(maps.Values(r.Hint))
	}
	return slices.Collect(maps.Values(r.Members))
}

// inherits reports whether one of the voters has run in this node's place. This node then waits for the group wherever
// the vote goes. isNext does not cover that, because a directory that has returned is not the newest node.
func (g Gate) inherits(voters []id.Node) bool {
	return slices.ContainsFunc(voters, g.Peers.IsPredecessor)
}

// isNext reports whether this node is one of the best places for the voters that are lacking beside those on keep.
// The newest node always counts as that: an operator takes its wait for the sign that the cluster has got over the loss.
func (g Gate) isNext(s id.Structure, opt api.Options, keep []id.Node, lacking int, live []placement.Node) bool {
	if !slices.ContainsFunc(live, func(n placement.Node) bool { return n.ID.Compare(g.Peers.Self) > 0 }) {
		return true
	}
	_, ranked := placement.Rank(s, live, g.Peers.Preference().Placement(s, opt))
	keep = slices.Clone(keep)
	spread := func(n id.Node) placement.Spread { return placement.SpreadOf(append(slices.Clone(keep), n), live) }
	for range lacking {
		ranked = slices.DeleteFunc(ranked, func(n id.Node) bool { return slices.Contains(keep, n) })
		if len(ranked) == 0 {
			break
		}
		best := slices.MaxFunc(ranked, func(a, b id.Node) int { return spread(a).Compare(spread(b)) })
		if best == g.Peers.Self {
			return true
		}
		keep = append(keep, best)
	}
	return false
}
