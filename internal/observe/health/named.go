package health

import (
	"fmt"
	"net"
	"slices"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/node/cluster/upgrade"
	"github.com/copycat-replication/copycat/internal/observe/condition"
)

// isNamed reports whether a node has a single port and gossips under its name.
func isNamed(o gossip.Node) bool {
	host, _, err := net.SplitHostPort(o.Address)
	return err == nil && net.ParseIP(host) == nil
}

// blindPeerConditions names the live peers whose release cannot gossip with the cluster's named nodes.
func (f *Facts) blindPeerConditions() (found []Condition) {
	i := slices.IndexFunc(f.Nodes, func(o gossip.Node) bool { return o.Alive && isNamed(o) })
	if i < 0 {
		return nil
	}
	for _, peer := range f.Peers {
		if !upgrade.DialsNames(peer) {
			found = append(found, Condition{
				Kind: condition.SuspectConfig, Severity: condition.Warning, Peer: peer.ID.String(),
				Cause: fmt.Errorf("%w: node %s runs a release without SinglePort, so it cannot gossip with nodes that are dialed by name, such as %s",
					fault.ErrConfig, peer.ID, f.Nodes[i].Address),
				Remedy: "upgrade that node; until then, give each node with SinglePort an IP address as its Hostname",
			})
		}
	}
	return found
}

// cannotDialThisNode reports whether blindPeerConditions explains why a peer's packets do not arrive.
func (f *Facts) cannotDialThisNode(peer id.Node) bool {
	return slices.ContainsFunc(f.Nodes, func(o gossip.Node) bool { return o.ID == f.Self && isNamed(o) }) &&
		slices.ContainsFunc(f.Peers, func(o gossip.Node) bool { return o.ID == peer && !upgrade.DialsNames(o) })
}
