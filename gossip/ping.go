package gossip

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/copycat-replication/copycat/id"
)

// pingPatience is how long Responds repeats its ping, since packets can be lost or late.
const pingPatience = time.Second

// isConnected reports whether a node that dials out has an open control connection. Only a voting node can tell.
func (g *Gossip) isConnected(other Node) (connected bool) {
	if g.config.NonVoting {
		return false
	}
	g.tracker.do(func() { connected = g.tracker.controlTo(other.ID) != nil })
	return connected
}

// Responds reports whether a node answers on its gossip port now. Node.Alive takes much longer to
// change, above all when few nodes are left to confirm a suspicion. For a silent node the call takes
// a second (two with a single port and TLS), or the profile's probe timeout.
func (g *Gossip) Responds(node id.Node) (responds bool) {
	other, known := g.Node(node)
	if other.DialsOut {
		return other.Alive && g.isConnected(other)
	}
	address, located := g.locate(node)
	if !known || !located || !g.enter() {
		return false
	}
	defer g.owned.Done()
	defer func() {
		g.contacts.doubt(address.String(), !responds && !other.NonVoting)
		g.tracker.noteSilence(node, !responds)
	}()
	if g.dialsOut() || g.routes.Single || g.routes.isSingle(address) {
		// Packets may have no way back, or wait in a stream that a proxy has lost. A new connection has neither fault.
		ctx, cancel := context.WithTimeout(g.ctx, max(g.withHandshake(pingPatience), g.config.Profile.memberlist().ProbeTimeout))
		defer cancel()
		found, err := g.scoutAs(ctx, address.String(), true)
		return err == nil && found.node == node
	}
	for began := time.Now(); time.Since(began) < pingPatience && g.ctx.Err() == nil; {
		_, err := g.list.Load().Ping(node.String(), net.UDPAddrFromAddrPort(address))
		if _, timedOut := errors.AsType[memberlist.NoPingResponseError](err); !timedOut {
			return err == nil
		}
	}
	return false
}
