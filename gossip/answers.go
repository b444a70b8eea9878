package gossip

import (
	"errors"
	"fmt"
)

// A peer that answers is not absent. A node that founded a cluster beside it could never merge with that peer's cluster,
// so Join reports any such answer, however early it came. A peer that looks for a cluster itself does not count. Neither
// does an answer in a foreign protocol, which a proxy without a backend may give.

// dataPortMagic begins the answer of a node's port for replication. See package transport.
const dataPortMagic = "CPYC"

// errDataPort is errNotGossip where the answer is that of a node.
var errDataPort = fmt.Errorf("%w, and this is a node's CopyCatPort", errNotGossip)

// noteAnswer takes the result of an exchange with an address.
func (g *Gossip) noteAnswer(address string, found hello, err error) {
	if !g.cluster().IsZero() {
		return
	}
	mayBeMember := isKeyMismatch(err) || errors.Is(err, ErrVersion) || errors.Is(err, errDataPort)
	switch {
	case mayBeMember:
		g.contacts.present.Store(new(fmt.Errorf("%w: %s: %w", ErrPeerPresent, address, err)))
	case err == nil && !found.cluster.IsZero():
		g.contacts.present.Store(new(fmt.Errorf("%w: %s is a member of cluster %s", ErrPeerPresent, address, found.cluster)))
	}
}

// withAnswer adds the last such answer to the error of a search for the cluster.
func (g *Gossip) withAnswer(err error) error {
	if answer := g.contacts.present.Load(); answer != nil {
		return fmt.Errorf("%w; %w", err, *answer)
	}
	return err
}
