package node

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/internal/node/creds/userkey"
)

// closeWithoutKey refuses a node without a key unless it is on loopback, and there chooses its user's key.
// own is the node's IP address, if it has one.
func (n *Node) closeWithoutKey(own string) (err error) {
	if n.env.isSimulated() || len(n.config.ClusterKey) > 0 {
		return nil
	}
	if n.config.Insecure {
		n.log.Warn("Insecure is set: anyone who reaches this node's ports can join its cluster")
		return nil
	}
	// Other machines look a single port's name up for themselves, and may find a proxy where this one finds loopback.
	if n.config.SinglePort && n.checkReach(own) != nil {
		own = ""
	}
	if err := n.config.CheckExposure(own); err != nil {
		return err
	}
	n.userKey, err = userkey.Get()
	return err
}

// userKeyAdvice is empty unless the node uses its user's key.
func (n *Node) userKeyAdvice() string {
	if n.userKey == nil {
		return ""
	}
	return n.userKey.Advice()
}

// keyRefusal returns an error if a peer has another key, or only one of the two has a key.
func (n *Node) keyRefusal() error {
	g := n.peers.Gossip()
	if g == nil {
		return nil
	}
	conflicts := g.Conflicts()
	i := slices.IndexFunc(conflicts, func(c gossip.Conflict) bool { return c.Kind == gossip.OtherKey })
	if i < 0 {
		return nil
	}
	advice := cmp.Or(n.userKeyAdvice(), "give all nodes the same ClusterKey (-cluster-key-file), or remove that address from PeersToContact (-peers)")
	return fmt.Errorf("%w: the node at %s has another key, or none; %s", gossip.ErrNoCluster, conflicts[i].Address, advice)
}

// checkUnsharedKey refuses a member whose key no other process has, if it has found only peers that refuse that key.
func (n *Node) checkUnsharedKey() error {
	if n.userKey == nil || n.userKey.Unshared == nil || len(n.peers.Live()) > 0 {
		return nil
	}
	return n.keyRefusal()
}

// watchingUserKey calls wait, which looks for the cluster, and logs a refusal of the user's key meanwhile. If no other
// process can have that key, waiting is of no use, so the refusal ends the start.
func (n *Node) watchingUserKey(wait func() error) error {
	if n.userKey == nil {
		return wait()
	}
	done := make(chan error, 1)
	n.running.Go(func() { done <- wait() })
	for tick := time.Tick(monitorInterval); ; {
		select {
		case err := <-done:
			return err
		case <-tick:
		}
		switch refusal := n.keyRefusal(); {
		case refusal == nil:
		case n.userKey.Unshared != nil:
			n.cancel()
			n.log.Debug("the search for the cluster has ended", "error", <-done)
			return refusal
		default:
			n.log.Warn("no cluster yet", "cause", refusal)
			tick = nil
		}
	}
}
