package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/node/cluster/peers"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
)

// charterVersion is the least protocol version of a node that has signed a charter.
const charterVersion = 4

// founding tells gossip this node's part in founding a cluster.
func (n *Node) founding(self datadir.Identity) gossip.Founding {
	return gossip.Founding{
		Alone: n.config.Bootstrap, Expect: n.config.BootstrapExpect, Promise: self.Promise, Waiting: n.setStageWithoutCluster,
		Store: func(promise string) error {
			return n.stores.Dir.Change(func(i *datadir.Identity) { i.Promise = promise })
		},
	}
}

// checkHasPeers refuses an empty directory to a node that other machines can reach, unless it has peers or is told to
// found a cluster. It may be a member that has lost its disk. The directory stays empty, so a backup can be restored to it.
func (n *Node) checkHasPeers(own string) error {
	c := n.config
	foundsUnasked := len(c.PeersToContact) == 0 && !c.Bootstrap && c.BootstrapExpect == 0 && !c.NonVoting
	if !foundsUnasked || !c.IsExposed(own) || n.env.isSimulated() {
		return nil
	}
	const remedy = "list all voting nodes in PeersToContact (-peers), and for a new cluster give their number as BootstrapExpect (-bootstrap-expect)"
	stored, err := datadir.ReadIdentity(n.env.FS, c.CopyCatDataDir)
	switch {
	case errors.Is(err, fs.ErrNotExist), err == nil && stored.ClusterID == "":
		return fault.Config("other machines can reach this node, and it has neither data nor peers, so it would found a second cluster if it has lost its disk: "+
			"%s. To found a cluster with this node alone, set Bootstrap (-bootstrap) for its first start", remedy)
	case err == nil:
		n.log.Warn("the node has no peers, so it will not start if it loses its disk", "remedy", remedy)
	}
	return nil // opening the directory reports any other error
}

// foundOrJoin waits, without a time limit, until a peer has a cluster or this node is to found it.
func (n *Node) foundOrJoin() error {
	for {
		found, err := n.peers.Gossip().AwaitFounding(n.ctx)
		switch {
		case errors.Is(err, gossip.ErrConfig):
			return fault.Config("BootstrapExpect: %w", err)
		case err != nil:
			return err
		case found:
			n.log.Warn("all expected nodes have empty data directories, so this is a new cluster", "nodes", n.config.BootstrapExpect)
			chartered, _ := n.peers.Gossip().Charter()
			return n.foundCluster(chartered)
		}
		if cluster, err := n.askPeers(); err == nil {
			return n.adopt(cluster)
		} else if !errors.Is(err, gossip.ErrNoCluster) {
			return err
		}
	}
}

// keepPromise creates this node's replica of the catalog if the cluster's charter names it, and returns the
// charter's voters. The promise is erased before the replica can talk to anybody, so no replica that has voted is
// ever created again.
func (n *Node) keepPromise() (voters []id.Node, _ error) {
	self := n.stores.Dir.Identity()
	if self.Promise == "" {
		return nil, nil
	}
	cluster, voters := n.peers.Gossip().Charter()
	if cluster != self.Cluster {
		voters = nil
	}
	if err := n.peers.Roster.Expect(voters, min(charterVersion, protocolVersion-n.env.LevelsBehind)); err != nil {
		return nil, err
	}
	if slices.Contains(voters, self.Node) {
		if err := n.catalog.FoundCatalogWith(voters); err != nil {
			return nil, err
		}
	}
	return voters, n.stores.Dir.Change(func(i *datadir.Identity) { i.Promise = "" })
}

// awaitFounders waits up to JoinTimeout until the expected nodes have joined and the catalog can lose one of them.
// Under a charter it waits for a second node without a limit. The others would not go on without a founder that
// only they can replace, but they follow any member.
func (n *Node) awaitFounders(first []id.Node) error {
	ctx, cancel := context.WithTimeout(n.ctx, n.config.JoinTimeout)
	defer cancel()
	for timeout := ctx.Done(); !n.Closed(); {
		changed, voters := n.peers.Gossip().Changed(), len(n.peers.LiveVoters())
		complete := voters >= n.config.BootstrapExpect
		if complete {
			if err := n.removeReplaced(first); err != nil {
				return err
			}
		}
		if complete && n.catalogIsComplete() || timeout == nil && (voters > 1 || len(first) == 0) {
			return nil
		}
		n.setStage(fmt.Sprintf("it waits for the other founders to join the new cluster and its catalog; %d of %d voting nodes have joined", voters, n.config.BootstrapExpect))
		select {
		case <-changed:
		case <-timeout:
			timeout = nil
		case <-n.ctx.Done():
		}
	}
	return n.ctx.Err()
}

// removeReplaced removes the first voters that have not joined although the expected number of nodes has. The
// catalog's leader then replaces them without waiting for ReplaceAfter. A removal ends if the node returns.
func (n *Node) removeReplaced(first []id.Node) error {
	for _, voter := range first {
		if _, known := n.peers.Known(voter); known || n.isRemoved(voter) {
			continue
		}
		if err := n.stores.Dir.Change(func(i *datadir.Identity) { i.Removed = append(slices.Clone(i.Removed), voter.String()) }); err != nil {
			return err
		}
	}
	return nil
}

// catalogIsComplete reports whether the catalog has a leader and three live voters, if that many nodes are expected.
func (n *Node) catalogIsComplete() bool {
	voters, led := 0, false
	for _, h := range n.peers.Gossip().Holders(catalog.ID) {
		if holder, _ := n.peers.Known(h.Node); holder.Alive && h.Role >= peers.RoleVoter {
			voters, led = voters+1, led || h.Role == peers.RoleLeader
		}
	}
	return n.config.BootstrapExpect < peers.FirstVoters || led && voters >= peers.FirstVoters
}
