package copycat

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup"
)

// Conditions of other nodes, as this node sees them.
const (
	// ConditionPeerUnreachable: gossip reports a peer alive, but this node cannot connect to it.
	// It is critical if the peer leads a group with a replica here. The cause is ErrUnreachable.
	ConditionPeerUnreachable ConditionKind = "peer_unreachable"
	// ConditionIsolated: this node can connect to none of its live peers. The cause is ErrUnreachable.
	ConditionIsolated ConditionKind = "isolated"
	// ConditionVoterDown: a node with voters of groups replicated here is down, or does not answer
	// their leaders. It is critical if a group could not lose another voter. The cause is ErrUnderReplicated.
	ConditionVoterDown ConditionKind = "voter_down"
)

const connectRemedy = "check the firewall for CopyCatPort, and Hostname, TLS and ClusterKey on both nodes"

// livePeers are the other nodes that gossip reports alive and that are not leaving.
func (n *node) livePeers() []gossip.Node {
	self := n.dir.Identity().Node
	return slices.DeleteFunc(n.gossip.Load().Nodes(), func(o gossip.Node) bool { return o.ID == self || !o.Alive || o.Left })
}

func (n *node) connectionConditions() (found []Condition) {
	peers, results := n.livePeers(), n.monitor.prober.last()
	reached := false
	var first error
	var leaders map[id.Node]bool
	for _, peer := range peers {
		r := results[peer.ID]
		if reached = reached || r.reached; r.err == nil {
			continue
		}
		if leaders == nil {
			first, leaders = r.err, n.leaderNodes()
		}
		found = append(found, Condition{
			Kind: ConditionPeerUnreachable, Severity: criticalIf(leaders[peer.ID]), Peer: peer.ID.String(), Remedy: connectRemedy,
			Cause: fmt.Errorf("%w: node %s at %s is alive in gossip: %w", ErrUnreachable, peer.ID, peer.Transport, r.err),
		})
	}
	if reached || len(peers) == 0 {
		return found
	}
	return append(found, Condition{
		Kind: ConditionIsolated, Severity: SeverityCritical, Remedy: connectRemedy,
		Cause: fmt.Errorf("%w: none of %d live peers is connected: %w", ErrUnreachable, len(peers), cmp.Or(first, errNoHandshake)),
	})
}

var errNoHandshake = errors.New("no handshake has completed yet")

// leaderNodes are the nodes that lead a group with a replica here.
func (n *node) leaderNodes() map[id.Node]bool {
	leaders := make(map[id.Node]bool)
	for g := range n.host.Load().Statuses() {
		leaders[g.LeaderNode] = true
	}
	return leaders
}

func (n *node) voterConditions() []Condition {
	alive := make(map[id.Node]bool)
	for _, o := range n.gossip.Load().Nodes() {
		alive[o.ID] = o.Alive
	}
	return downVoters(n.host.Load().Statuses(), alive)
}

// downVoters returns one condition for each node with missing voters, however many groups that affects.
func downVoters(groups iter.Seq[*raftgroup.GroupStatus], alive map[id.Node]bool) (found []Condition) {
	type impact struct{ groups, atRisk int }
	impacts := make(map[id.Node]impact)
	var down []id.Node
	for g := range groups {
		if g.Deleted || g.Failed || g.Role == raftgroup.RolePrepared {
			continue
		}
		down = down[:0]
		for r, node := range g.Voters {
			if _, missing := g.Missing[r]; missing || !alive[node] {
				down = append(down, node)
			}
		}
		for _, node := range down {
			i := impacts[node]
			i.groups++
			if len(g.Voters)-len(down) <= len(g.Voters)/2+1 {
				i.atRisk++
			}
			impacts[node] = i
		}
	}
	for node, i := range impacts {
		state := "is down"
		if alive[node] {
			state = "is alive in gossip, but does not answer the leader"
		}
		found = append(found, Condition{
			Kind: ConditionVoterDown, Severity: criticalIf(i.atRisk > 0), Peer: node.String(),
			Cause:  fmt.Errorf("%w: node %s %s; it votes in %d groups here, of which %d cannot lose another voter", ErrUnderReplicated, node, state, i.groups, i.atRisk),
			Remedy: "start that node or read its status; if it is permanently gone, add a node to take its place, or see copycat remove-node -h",
		})
	}
	return found
}

func criticalIf(is bool) Severity {
	if is {
		return SeverityCritical
	}
	return SeverityWarning
}
