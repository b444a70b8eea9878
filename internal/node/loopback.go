package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"

	"github.com/copycat-replication/copycat/internal/sys/sameuser"
	"github.com/copycat-replication/copycat/internal/sys/vnet"
	"github.com/copycat-replication/copycat/internal/transport"
)

const otherUserRemedy = "nodes of different users need a ClusterKey (copycat keygen)"

// closeWithoutKey refuses a node without a key unless it is on loopback, and there keeps it from other users.
// own is the node's IP address, if it has one.
func (n *Node) closeWithoutKey(own string) error {
	if isSimulated := n.env.Network != nil; isSimulated || len(n.config.ClusterKey) > 0 {
		return nil
	}
	// Other machines look a single port's name up for themselves, and may find a proxy where this one finds loopback.
	if n.config.SinglePort && !n.config.Insecure && n.checkReach(own) != nil {
		own = ""
	}
	if err := n.config.CheckExposure(own); err != nil {
		return err
	}
	switch user, known := sameuser.Current(); {
	case n.config.Insecure:
		n.log.Warn("Insecure is set: anyone who reaches this node's ports can join its cluster")
	case !known:
		n.log.Info("without a ClusterKey, every user of this machine can join this node's cluster")
	default:
		network := ownUserNetwork{user: user, log: n.log}
		n.env.Network = network
		if n.config.Listener != nil {
			n.config.Listener = network.guard(n.config.Listener)
		}
	}
	return nil
}

// ownUserNetwork is the operating system's network, whose TCP connections lead only to processes of one user. The
// node checks its own dials too: UDP stays open, so another user could announce a node, and be sent data.
type ownUserNetwork struct {
	vnet.OS
	user sameuser.User
	log  *slog.Logger
}

// Listen implements gossip.Network.
func (o ownUserNetwork) Listen(address string) (net.Listener, error) {
	l, err := transport.TCP().Listen(address)
	if err != nil {
		return nil, err
	}
	return o.guard(l), nil
}

func (o ownUserNetwork) guard(l net.Listener) net.Listener {
	return o.user.Listener(l, func(err error) { o.log.Warn("connection refused", "cause", err, "remedy", otherUserRemedy) })
}

// Dial implements gossip.Network.
func (o ownUserNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := transport.TCP().Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	if err := o.user.CheckDialed(c); err != nil {
		_ = c.Close() // nothing was sent
		if errors.Is(err, sameuser.ErrOtherUser) {
			err = fmt.Errorf("%w: %s", err, otherUserRemedy)
		}
		return nil, fmt.Errorf("dial %s: %w", address, err)
	}
	return c, nil
}
