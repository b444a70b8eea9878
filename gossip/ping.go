package gossip

import (
	"errors"
	"net"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/copycat-replication/copycat/id"
)

// pingPatience is how long Responds repeats its ping, since packets can be lost or late.
const pingPatience = time.Second

// Responds reports whether a node answers on its gossip port now. Node.Alive takes much longer to
// change, above all when few nodes are left to confirm a suspicion. For a silent node the call takes
// a second, or the profile's probe timeout.
func (g *Gossip) Responds(node id.Node) (responds bool) {
	other, known := g.Node(node)
	address, err := net.ResolveUDPAddr("udp", other.Address) // an IP address
	if !known || err != nil || !g.enter() {
		return false
	}
	defer g.owned.Done()
	defer func() { g.contacts.doubt(other.Address, !responds && !other.NonVoting) }()
	for began := time.Now(); time.Since(began) < pingPatience && g.ctx.Err() == nil; {
		_, err := g.list.Load().Ping(node.String(), address)
		if _, timedOut := errors.AsType[memberlist.NoPingResponseError](err); !timedOut {
			return err == nil
		}
	}
	return false
}
