package oneport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"

	"github.com/copycat-replication/copycat/internal/sys/anontls"
)

// An ingress routes by the name in a TLS hello, so gossip to a name travels inside TLS. That TLS only routes. Neither
// side verifies the other, and the ClusterKey protects gossip as it does on a port of its own. Verification would
// fail for a service's name, which is in no certificate, and a node with a bad certificate would see all peers as down.
//
// A hello that offers the protocol below never reaches the transport, and no other hello is answered here.

// routing leaves out the post-quantum key exchange, which would triple the bytes of a push/pull.
var routing = anontls.Protocol{Name: "copycat-gossip", Curves: []tls.CurveID{tls.X25519, tls.CurveP256}}

// ErrNoGossip says that an address accepts connections, but no node's gossip answers there. A proxy without a
// running backend does that, and so does a port that expects TLS where none was used, or the reverse.
var ErrNoGossip = errors.New("the connection was accepted, but no node answered")

// Route runs the dialer's side of gossip's TLS, with host as the server name. It closes raw if that fails.
func Route(ctx context.Context, raw net.Conn, host string) (net.Conn, error) {
	c, err := routing.Client(ctx, raw, host)
	if err != nil {
		_ = raw.Close()
		return nil, fmt.Errorf("%w: TLS: %w", ErrNoGossip, err)
	}
	return Adopt(c), nil
}

// acceptRouted reads a TLS hello. If that is gossip's, it completes the handshake and returns the connection inside.
// Otherwise it returns c, rewound.
func acceptRouted(c *Conn) (_ *Conn, routed bool, _ error) {
	server, read, err := routing.Accept(c)
	switch {
	case err != nil:
		return nil, true, err
	case server == nil:
		c.unread = read
		return c, false, nil
	}
	inner, err := peek(Adopt(server))
	return inner, true, err
}
