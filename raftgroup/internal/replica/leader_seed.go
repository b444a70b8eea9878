package replica

import (
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// Where snapshots are skipped, the leader's own snapshot is not always the cheapest start for a new replica.

const (
	// seedWait, plus the time to write it, is how long joiners wait for a fresh snapshot.
	seedWait = 2 * time.Second
	// seedPause separates two such waits, in case the producer is stalled.
	seedPause = 5 * time.Minute
)

// oldestSeed returns the oldest index from which a new replica on a node may start. That is before this leader's
// snapshot if the node's data center may have skipped it, and has a member that can relay the log.
func (g *Replica) oldestSeed(node id.Node) uint64 {
	held := g.snaps.held.Index
	first, err := g.store.FirstIndex()
	if err != nil || !g.optional.isNewestOptional() {
		return held
	}
	if g.host.SameDataCenter(node, g.host.Node) || !g.hasMemberBeside(node) {
		return held
	}
	return min(held, max(first-1, g.optional.mark.SharedIndex))
}

// hasMemberBeside reports whether a node's data center has another member that is past the newest snapshot.
func (g *Replica) hasMemberBeside(node id.Node) bool {
	for member, match := range g.rn.matches() {
		at := g.state.Members[member]
		isNeighbor := at != node && g.host.SameDataCenter(at, node)
		if isNeighbor && match >= g.state.Announced.Ref.Index && !g.leader.rebalancer.IsUnwell(member) {
			return true
		}
	}
	return false
}

// awaitsSeed reports whether a joiner waits for a fresh snapshot, and requests that. Otherwise this leader would send
// a log of several times the state across the WAN, as when the last producer's machine is replaced.
func (d *leaderDuties) awaitsSeed(g *Replica, node id.Node) bool {
	newest, waited := g.state.Announced.Ref, g.now.Sub(d.admission.seedAskedAt)
	if g.snaps.held.Index >= newest.Index || g.hasMemberBeside(node) {
		return false
	}
	if waited < seedPause {
		return waited < seedWait+2*g.host.Files.WriteTime(newest.Size)
	}
	if g.optional.skippedBytes(g.state) < newest.Size/2 {
		return false
	}
	nodes := slices.DeleteFunc(slices.Clone(g.host.LiveNodes()), func(n api.Node) bool {
		return g.host.SameDataCenter(n.ID, node) // gossip may not have noticed yet that they are gone
	})
	producer, ok := d.maker(g, nodes, makerTurn{})
	if ok {
		d.admission.seedAskedAt = g.now
		remote := !g.host.SameDataCenter(g.state.Sessions.Live[producer].Node, g.host.Node)
		proposeOrRetry(g, grouplog.KindSnapshotRequest, &grouppb.SnapshotRequest{Session: producer, Required: remote})
	}
	return ok
}
