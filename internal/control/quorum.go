package control

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const (
	// votesTimeout bounds the call to one node, which gives its replicas half of that to catch up.
	votesTimeout = 2 * time.Second
	// maxLogWait is how long a write may be pending on a node whose votes count.
	maxLogWait = time.Second
)

// votesRequest asks which of a node's voters would go on working if other nodes stopped.
type votesRequest struct {
	Stopping []id.Node `json:"stopping"`
	Groups   []goal    `json:"groups"`
}

// goal is a group with the index that a voter must have reached.
type goal struct {
	Group  id.Group `json:"group"`
	Commit uint64   `json:"commit"`
}

// confirmQuorums counts the groups in which no majority of voters confirms that it works without the nodes that do not
// stay. It also returns the nodes that have not confirmed all their voters. Gossip notices a stopped node too late for this.
func (m *maintenance) confirmQuorums(ctx context.Context, groups []*api.GroupStatus, staying map[id.Node]bool) (unconfirmed int, lacking []id.Node) {
	stopping := slices.DeleteFunc(slices.Collect(maps.Keys(staying)), func(n id.Node) bool { return staying[n] })
	goals := make(map[id.Node][]goal)
	for _, g := range groups {
		for _, voter := range g.Voters {
			if staying[voter] {
				goals[voter] = append(goals[voter], goal{g.Group, g.Commit})
			}
		}
	}
	nodes := slices.SortedFunc(maps.Keys(goals), id.Node.Compare)
	ready := rpc.AskAll(ctx, votesTimeout, nodes, func(ctx context.Context, on id.Node) []bool {
		answer, _ := m.votesOn(ctx, on, votesRequest{stopping, goals[on]}) // a node without an answer confirms nothing
		return answer
	})
	votes := make(map[id.Group]int)
	for i, on := range nodes {
		if len(ready[i]) != len(goals[on]) || slices.Contains(ready[i], false) {
			lacking = append(lacking, on)
		}
		for j, asked := range goals[on] {
			if j < len(ready[i]) && ready[i][j] {
				votes[asked.Group]++
			}
		}
	}
	for _, g := range groups {
		if !majority.Is(votes[g.Group], len(g.Voters)) {
			unconfirmed++
		}
	}
	return unconfirmed, lacking
}

func (m *maintenance) votesHere(ctx context.Context, req votesRequest) ([]bool, error) {
	n, ready := m.node, make([]bool, len(req.Groups))
	if n.Dir.Identity().Drained || n.StorageHealth() != nil || n.Host.Troubles().LogWait > maxLogWait {
		return ready, nil
	}
	lost := slices.Clone(req.Stopping) // as leaders
	for _, r := range n.Transport.Relayed() {
		if slices.Contains(req.Stopping, r.Via) {
			lost = append(lost, r.Peer)
		}
	}
	for began := time.Now(); ; {
		for i, asked := range req.Groups {
			if replica, here := n.Host.Group(asked.Group.Structure); here && !ready[i] {
				g := replica.Status()
				works := g.Voter && !g.Joint && !g.Failed && !g.DiskFull && !g.Leaderless && g.Role != api.RoleAwaitingSnapshot
				ready[i] = works && g.Group == asked.Group && g.Commit >= asked.Commit && !slices.Contains(lost, g.LeaderNode)
			}
		}
		if !slices.Contains(ready, false) || time.Since(began) >= votesTimeout/2 || pace.Sleep(ctx, pollInterval) != nil {
			return ready, nil
		}
	}
}
