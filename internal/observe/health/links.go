package health

import (
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/observe/condition"
)

const udpRemedy = "open or forward GossipPort for UDP as well as TCP, on both nodes; " +
	"if the network carries only TCP, as behind a load balancer, set SinglePort (-single-port) on all nodes"

// linkConditions are warnings, because the node works around these faults.
func (f *Facts) linkConditions() (found []Condition) {
	degraded := make(map[id.Node]bool)
	for _, d := range f.Degraded {
		if degraded[d.Peer] = true; slices.ContainsFunc(f.Peers, func(o gossip.Node) bool { return o.ID == d.Peer }) {
			found = append(found, Condition{
				Kind: condition.LinkDegraded, Severity: condition.Warning, Peer: d.Peer.String(),
				Cause:  fmt.Errorf("%w: the link from node %s to node %s is degraded: %w", fault.ErrUnreachable, f.Self, d.Peer, d.Cause),
				Remedy: "check the MTU, packet loss and bandwidth between the two nodes, and that firewalls pass ICMP",
			})
		}
	}
	for _, r := range f.Relayed {
		if degraded[r.Peer] {
			continue
		}
		found = append(found, Condition{
			Kind: condition.LinkDown, Severity: condition.Warning, Peer: r.Peer.String(),
			Cause:  fmt.Errorf("%w: the link from node %s to node %s is down; node %s relays its connections", fault.ErrUnreachable, f.Self, r.Peer, r.Via),
			Remedy: "check routes and firewalls for CopyCatPort between the two nodes, in both directions",
		})
	}
	for _, u := range f.UDPFaults {
		lost, remedy := "UDP packets", udpRemedy
		if u.LostBytes > 0 {
			lost, remedy = fmt.Sprintf("UDP packets of %d bytes", u.LostBytes), "raise the MTU between the two nodes to at least 1280, or let IP fragments pass"
		}
		found = append(found, Condition{
			Kind: condition.UDPBlocked, Severity: condition.Warning, Peer: u.Node.String(), Remedy: remedy,
			Cause: fmt.Errorf("%w: %s are lost between this node and node %s at %s; gossip falls back to TCP", fault.ErrUnreachable, lost, u.Node, u.Address),
		})
	}
	return found
}
