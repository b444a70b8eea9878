package transport

import (
	"context"
	"errors"
	"net"
	"syscall"
	"time"

	"github.com/copycat-replication/copycat/internal/sys/vnet"
)

// Network makes connections, as TCP does. Implementations are safe for concurrent use.
type Network interface {
	// Listen listens on host:port. Port 0 takes a free one. An address that is taken is syscall.EADDRINUSE.
	Listen(address string) (net.Listener, error)
	// Dial connects to host:port. It gives up when ctx ends.
	Dial(ctx context.Context, address string) (net.Conn, error)
}

// tcp is the real network.
type tcp struct{}

// keepAlive finds peers that vanished without a word on connections that
// carry nothing: after 15 s of silence, within another 15 s.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 15 * time.Second, Interval: 5 * time.Second, Count: 3}

// Listen implements Network.
func (tcp) Listen(address string) (net.Listener, error) {
	lc := net.ListenConfig{KeepAliveConfig: keepAlive, Control: tuneSocket}
	lc.SetMultipathTCP(false) // its accepted sockets do not inherit what tuneSocket sets
	return lc.Listen(context.Background(), "tcp", address)
}

// Dial implements Network.
func (tcp) Dial(ctx context.Context, address string) (net.Conn, error) {
	d := net.Dialer{KeepAliveConfig: keepAlive, ControlContext: func(ctx context.Context, network, address string, c syscall.RawConn) error {
		return errors.Join(tuneSocket(network, address, c), vnet.ControlDial(ctx, network, address, c))
	}}
	return vnet.DialTCP(ctx, &d, address)
}
