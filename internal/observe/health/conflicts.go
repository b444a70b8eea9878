package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/observe/condition"
	"github.com/copycat-replication/copycat/internal/transport"
)

const (
	// DuplicateRemedy also ends the error of a copy that is refused at its start.
	DuplicateRemedy = "stop the process that runs on the copy; to add a node, start it with an empty data directory"
	withdrawnRemedy = "stop this process and start it with an empty data directory; to move the node here, stop the other process and restart this one"
	displacedRemedy = "stop the process that runs on the copy; this one is admitted when the other one is gone"
	clusterRemedy   = "correct PeersToContact on the node that makes contact; if a node founded a new cluster by mistake, restart it with an empty data directory and peers"
	wrongNodeRemedy = "give each node its own Hostname and ports; if a data directory was lost, run copycat remove-node for its former node ID"

	sameAddressRemedy = `give each node a Hostname of its own that all others reach; for overlapping networks, see "Networks", docs/operations/networks.md`
)

// misdialGrace is how long peers may dial a reused address before gossip has told them the new one.
const misdialGrace = 30 * time.Second

func (f *Facts) conflictConditions() (found []Condition) {
	add := func(c Condition) {
		if !slices.ContainsFunc(found, func(o Condition) bool { return o.key() == c.key() }) { // the gravest comes first
			found = append(found, c)
		}
	}
	for _, c := range f.GossipConflicts {
		if c.Kind != gossip.OtherKey { // see rejectionConditions
			add(gossipCondition(c))
		}
	}
	for _, c := range f.TransportConflicts {
		if one, lasts := transportCondition(c); lasts {
			add(one)
		}
	}
	return found
}

func gossipCondition(c gossip.Conflict) Condition {
	out := Condition{Kind: condition.DuplicateNode, Severity: condition.Warning, Peer: c.Address, Cause: c.Err, Remedy: DuplicateRemedy}
	switch c.Kind {
	case gossip.Withdrawn:
		out.Severity, out.Remedy = condition.Critical, withdrawnRemedy
	case gossip.Displaced:
		out.Severity, out.Remedy = condition.Critical, displacedRemedy
	case gossip.ForeignPeer, gossip.ForeignContact:
		out.Kind, out.Remedy = condition.WrongCluster, clusterRemedy
	case gossip.SameAddress:
		out.Kind, out.Cause, out.Remedy = condition.WrongNode, fmt.Errorf("%w: %w", fault.ErrUnreachable, c.Err), sameAddressRemedy
	}
	return out
}

func transportCondition(c transport.Conflict) (_ Condition, lasts bool) {
	out := Condition{Kind: condition.DuplicateNode, Severity: condition.Warning, Peer: c.Node.String(), Cause: fault.Also(c.Err, gossip.ErrDuplicateNode), Remedy: DuplicateRemedy}
	switch c.Kind {
	case transport.DuplicateSelf:
		out.Severity, out.Remedy = condition.Critical, displacedRemedy
	case transport.OtherCluster:
		out.Kind, out.Cause, out.Remedy = condition.WrongCluster, fmt.Errorf("%w: node %s: %w", gossip.ErrWrongCluster, c.Node, c.Err), clusterRemedy
	case transport.OtherNode:
		out.Kind, out.Cause, out.Remedy = condition.WrongNode, fmt.Errorf("%w: %w", fault.ErrUnreachable, c.Err), wrongNodeRemedy
	}
	return out, out.Kind == condition.DuplicateNode || c.Last.Sub(c.First) >= misdialGrace
}
