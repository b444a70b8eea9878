package node

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/internal/node/config/nodeconfig"
)

// errRandomPort names the usual reason why nodes that start from the same Config literal never meet.
var errRandomPort = fmt.Errorf("this node has a random gossip port, because GossipPort is 0, and waits for peers at the default port %d; "+
	"a peer with GossipPort 0 does not listen there: start from DefaultConfig(), or set GossipPort", nodeconfig.DefaultGossipPort)

// randomPortPatience delays the warning, because a node with a random port may well join a peer that has the default one.
const randomPortPatience = 3 * time.Second

// awaitPeers calls wait, which looks for the cluster. If this node has a random port and expects a peer at the default
// one, a long wait logs errRandomPort, and a wait that finds no cluster returns it too.
func (n *Node) awaitPeers(wait func() error) error {
	if n.config.SinglePort || n.config.GossipPort != 0 || !slices.ContainsFunc(n.config.PeersToContact, hasDefaultPort) {
		return wait()
	}
	warning := time.AfterFunc(randomPortPatience, func() {
		n.log.Warn("no cluster yet", "peers", n.config.PeersToContact, "hint", errRandomPort)
	})
	defer warning.Stop()
	err := wait()
	if errors.Is(err, gossip.ErrNoCluster) || err != nil && n.ctx.Err() != nil {
		return fmt.Errorf("%w (%w)", err, errRandomPort)
	}
	return err
}

func hasDefaultPort(peer string) bool {
	return strings.HasSuffix(peer, ":"+strconv.Itoa(nodeconfig.DefaultGossipPort))
}

// interruptedStart returns the error of a start whose context has ended. It keeps the hint that the start's own error has.
func interruptedStart(ctxErr, startErr error) error {
	if errors.Is(startErr, errRandomPort) {
		return fmt.Errorf("%w (%w)", ctxErr, errRandomPort)
	}
	return ctxErr
}
