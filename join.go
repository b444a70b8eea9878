package copycat

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/datadir"
	"github.com/copycat-replication/copycat/internal/fault"
)

// enterCluster finds the cluster, or starts one.
func (n *node) enterCluster(self datadir.Identity) (err error) {
	switch {
	case !self.Cluster.IsZero():
		n.gossip.Load().Found(self.Cluster)
	case len(n.cfg.PeersToContact) == 0:
		err = n.foundCluster()
	default:
		err = n.joinCluster()
	}
	if err != nil {
		return err
	}
	n.ready.Store(true)
	if !n.dir.Identity().Founding {
		return nil
	}
	return n.foundCatalog()
}

// joinCluster waits for a peer. If none answers it starts a cluster, where Bootstrap lets it.
func (n *node) joinCluster() error {
	began := time.Now()
	cluster, err := n.askPeers()
	if errors.Is(err, gossip.ErrNoCluster) && n.cfg.Bootstrap && time.Since(began) > n.cfg.JoinTimeout+joinOverrun {
		cluster, err = n.askPeers() // this process may have stood still: a second cluster cannot be taken back
	}
	switch {
	case err == nil:
		return n.dir.Change(func(i *datadir.Identity) { i.Cluster = cluster })
	case !errors.Is(err, gossip.ErrNoCluster):
		return err
	case n.cfg.Bootstrap:
		n.log.Warn("no peer answered: starting a cluster, as Bootstrap says", "peers", n.cfg.PeersToContact)
		return n.foundCluster()
	}
	if errors.Is(err, gossip.ErrPeerLooking) {
		err = fmt.Errorf("%w (one node has to start the cluster: without PeersToContact, or with Bootstrap)", err)
	}
	return fmt.Errorf("peers %s, within %s: %w", strings.Join(n.cfg.PeersToContact, " "), n.cfg.JoinTimeout, err)
}

// joinOverrun is by how much a busy machine may be late for JoinTimeout.
const joinOverrun = time.Second

func (n *node) askPeers() (id.Cluster, error) {
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.JoinTimeout)
	defer cancel()
	n.log.Info("looking for the cluster", "peers", n.cfg.PeersToContact, "within", n.cfg.JoinTimeout)
	return n.gossip.Load().Join(ctx)
}

// foundCluster makes a cluster of this node. That it did so is durable before
// anything follows from it: a crash in between is made good at the next start.
func (n *node) foundCluster() error {
	if err := n.ctx.Err(); err != nil { // the peers have not had their time to answer
		return err
	}
	if n.cfg.NonVoting {
		return fault.Config("a NonVoting node cannot start a cluster: set PeersToContact")
	}
	cluster, err := id.NewCluster(time.Now(), rand.Reader)
	if err != nil {
		return fmt.Errorf("make cluster ID: %w", err)
	}
	if err := n.dir.Change(func(i *datadir.Identity) { i.Cluster, i.Founding = cluster, true }); err != nil {
		return err
	}
	n.log.Info("starting a new cluster", "cluster", cluster.String())
	n.gossip.Load().Found(cluster)
	return nil
}

func (n *node) foundCatalog() error {
	if err := n.catalog.Load().FoundCatalog(); err != nil {
		return err
	}
	return n.dir.Change(func(i *datadir.Identity) { i.Founding = false })
}
