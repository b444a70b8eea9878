// Package takeover makes a replacement node wait for the structures that it is to take over.
//
// Such a node has no replica of them until their leaders give up the lost voter, and it may never have heard of the
// lost node. So it compares the catalog's records with the nodes that answer, and asks the leaders about the
// structures that seem to lack a voter. Nodes of every release answer those RPCs.
package takeover

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/catalog"
	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/cluster/peers"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/placement"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/transport"
)

const (
	// pingTimeout is how long a node may take to show that it runs. Gossip notices a failure much later.
	pingTimeout = 2 * time.Second
	// relistAfter is how long one list of structures is waited for. Some may be deleted meanwhile.
	relistAfter = 15 * time.Second
)

// Gate is one node's wait.
type Gate struct {
	Host      *raftgroup.Host
	Catalog   *catalog.Service
	Transport *transport.Transport
	Peers     *peers.View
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
		if last == nil || ctx.Err() != nil || errors.Is(last, raftgroup.ErrClosed) {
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
	if holders := g.Peers.Holders(catalog.ID); !g.holds(catalog.ID) && len(holders) > 0 && g.isNext(catalog.ID, raftgroup.Options{}, holders, 1, live) {
		groups = append(groups, id.Group{Structure: catalog.ID, Incarnation: g.Peers.Incarnations(catalog.ID)[holders[0]]})
	}
	if len(records) == 0 {
		return groups, nil
	}
	running := g.running(ctx)
	live = slices.DeleteFunc(live, func(n placement.Node) bool { return !running[n.ID] })
	for _, r := range records {
		members, holders := membersOf(r), g.Peers.Holders(r.Structure)
		keep := slices.DeleteFunc(slices.Clone(members), func(n id.Node) bool { return !running[n] })
		// A record can be some seconds old. If a member holds no replica, the voter may have moved to a lost node.
		whole := len(keep) == len(members) && !slices.ContainsFunc(keep, func(n id.Node) bool { return !slices.Contains(holders, n) })
		lacking := max(len(members)-len(keep), 1)
		if !whole && len(keep) > 0 && g.isNext(r.Structure, r.Options, keep, lacking, live) {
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

// running returns this node and the voting peers that answer now.
func (g Gate) running(ctx context.Context) map[id.Node]bool {
	nodes := slices.DeleteFunc(g.Peers.Live(), func(o gossip.Node) bool { return o.NonVoting })
	errs := rpc.AskAll(ctx, pingTimeout, nodes, func(ctx context.Context, o gossip.Node) error {
		_, err := g.Transport.Call(ctx, o.ID, rpc.MethodPing, nil)
		return err
	})
	running := map[id.Node]bool{g.Peers.Self: true}
	for i, o := range nodes {
		running[o.ID] = errs[i] == nil
	}
	return running
}

// isNext reports whether this node is one of the best places for the voters that are lacking beside those on keep.
// The newest node always counts as that: an operator takes its wait for the sign that the cluster has got over the loss.
func (g Gate) isNext(s id.Structure, opt raftgroup.Options, keep []id.Node, lacking int, live []placement.Node) bool {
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
