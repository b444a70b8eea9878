package survey

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/internal/placement"
)

const (
	// pingsPerNode leaves two samples after the first ping, which may have to connect.
	pingsPerNode = 3
	// measureTimeout allows for a handshake and those pings between continents.
	measureTimeout = 3 * time.Second
	// silent stands for the round trip to a data center that has not answered, and sorts last.
	silent = time.Duration(math.MaxInt64)
)

// NearestDataCenters returns the data centers that have a voting node: this node's own, then the others by round
// trip, and then those that do not answer, by name. The only error is the cause of ctx's end.
func (v *Surveyor) NearestDataCenters(ctx context.Context) ([]string, error) {
	// A node that has just joined may not have heard of all nodes. Without a catalog, what it knows has to do.
	refreshing, cancel := context.WithTimeout(ctx, measureTimeout)
	_ = v.Peers.RosterService.Refresh(refreshing)
	cancel()

	sites := votingSites(v.Peers.Counted())
	rtts := rpc.AskAll(ctx, measureTimeout, sites, v.measureSite)
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	names, rttOf := make([]string, len(sites)), make(map[string]time.Duration)
	for i, nodes := range sites {
		names[i] = nodes[0].DataCenter
		rttOf[names[i]] = rtts[i]
	}
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(cmp.Compare(rttOf[a], rttOf[b]), cmp.Compare(a, b)) })
	return names, nil
}

// votingSites groups the voting nodes by data center, including those that are down or drained.
func votingSites(nodes []gossip.Node) [][]gossip.Node {
	sites := make(map[string][]gossip.Node)
	for _, o := range nodes {
		if key := placement.DataCenterKey(o.DataCenter); key != "" && !o.NonVoting && !o.Left {
			sites[key] = append(sites[key], o)
		}
	}
	return slices.Collect(maps.Values(sites))
}

// measureSite returns the round trip to the node of one data center that answers first, and zero for this node's own.
func (v *Surveyor) measureSite(ctx context.Context, nodes []gossip.Node) time.Duration {
	if placement.SameDataCenter(nodes[0].DataCenter, v.Peers.DataCenter) {
		return 0
	}
	var targets []id.Node
	for _, o := range nodes {
		if _, gossiped := v.Peers.Known(o.ID); o.Alive || !gossiped {
			targets = append(targets, o.ID)
		}
	}
	for _, rtt := range rpc.Ask(ctx, rpc.Bounds{}, targets, v.measureNode) {
		if rtt != silent {
			return rtt
		}
	}
	return silent
}

// measureNode returns the shortest of a few pings. The transport's own estimate is missing or old on an idle link,
// and says nothing about whether the node still runs.
func (v *Surveyor) measureNode(ctx context.Context, node id.Node) time.Duration {
	shortest := silent
	for range pingsPerNode {
		began := time.Now()
		if rpc.Ping(ctx, v.Transport, node) != nil {
			break
		}
		shortest = min(shortest, time.Since(began))
	}
	return max(shortest, 1) // after this node's own data center
}
