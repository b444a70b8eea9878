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

// randomPortError names the usual reason why nodes that start from the same Config literal never meet.
type randomPortError struct {
	field       string // of the port that carries gossip
	defaultPort int
}

func (e *randomPortError) Error() string {
	return fmt.Sprintf("this node has a random port, because %[1]s is 0, and waits for peers at the default port %[2]d; "+
		"a peer with %[1]s 0 does not listen there: start from DefaultConfig(), or set %[1]s", e.field, e.defaultPort)
}

// randomPortPatience delays the warning, because a node with a random port may well join a peer that has the default one.
const randomPortPatience = 3 * time.Second

// randomPortHint returns nil unless this node gossips on a random port, and expects a peer at the default one.
func randomPortHint(c *nodeconfig.Config) *randomPortError {
	port, hint := c.GossipPort, &randomPortError{"GossipPort", nodeconfig.DefaultGossipPort}
	if c.SinglePort {
		port, hint = c.CopyCatPort, &randomPortError{"CopyCatPort", nodeconfig.DefaultPort}
	}
	hasDefaultPort := func(peer string) bool { return strings.HasSuffix(peer, ":"+strconv.Itoa(hint.defaultPort)) }
	if port != 0 || !slices.ContainsFunc(c.PeersToContact, hasDefaultPort) {
		return nil
	}
	return hint
}

// awaitPeers calls wait, which looks for the cluster. If there is a randomPortHint, a long wait logs it, and a wait that
// finds no cluster returns it too.
func (n *Node) awaitPeers(wait func() error) error {
	hint := randomPortHint(n.config)
	if hint == nil {
		return n.watchingUserKey(wait)
	}
	warning := time.AfterFunc(randomPortPatience, func() {
		n.log.Warn("no cluster yet", "peers", n.config.PeersToContact, "hint", hint)
	})
	defer warning.Stop()
	err := n.watchingUserKey(wait)
	if n.keyRefusal() != nil { // the peer does listen there
		return err
	}
	if interrupted := err != nil && n.ctx.Err() != nil; interrupted || errors.Is(err, gossip.ErrNoCluster) {
		return fmt.Errorf("%w (%w)", err, hint)
	}
	return err
}

// interruptedStart returns the error of a start whose context has ended. It keeps the hint that the start's own error has.
func interruptedStart(ctxErr, startErr error) error {
	if hint, ok := errors.AsType[*randomPortError](startErr); ok {
		return fmt.Errorf("%w (%w)", ctxErr, hint)
	}
	return ctxErr
}
