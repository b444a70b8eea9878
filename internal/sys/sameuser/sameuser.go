// Package sameuser keeps TCP connections among the processes of one user of one machine. It asks the kernel who owns
// the socket at the other end, which only Linux tells.
package sameuser

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"

	"github.com/copycat-replication/copycat/internal/sys/vnet"
)

// ErrOtherUser means that the other end of a connection belongs to another user.
var ErrOtherUser = errors.New("the other end belongs to another user")

// errNoSocket means that no process of this machine holds the socket.
var errNoSocket = errors.New("no process of this machine has the other end")

// User is a user ID of the operating system.
type User int

// Current returns the user of this process. ok is false if the system does not tell who owns a socket.
func Current() (u User, ok bool) {
	var plain net.ListenConfig
	plain.SetMultipathTCP(false) // the question is about TCP's own sockets
	l, err := plain.Listen(context.Background(), "tcp", "127.0.0.1:0")
	if err != nil {
		return 0, false
	}
	defer func() { _ = l.Close() }() // it has accepted nothing
	u, err = listenerOwner(addrPort(l.Addr()))
	return u, err == nil && u == User(os.Geteuid())
}

// CheckDialed returns an error unless u owns the listener that a dial has reached. The connection's own socket would
// not tell, because it has no owner until it is accepted.
func (u User) CheckDialed(c net.Conn) error {
	err := u.expect(listenerOwner(addrPort(c.RemoteAddr())))
	if errors.Is(err, errNoSocket) { // the listener has closed since
		return fmt.Errorf("%w: %w", err, syscall.ECONNREFUSED)
	}
	return err
}

func (u User) expect(owner User, err error) error {
	if err == nil && owner != u {
		return fmt.Errorf("%w (uid %d)", ErrOtherUser, owner)
	}
	return err
}

// Listener returns a listener that closes the TCP connections that u has not dialed, and tells report of the first
// one from another user. It passes on other kinds of connections, wrapped ones too: their addresses may be made up,
// and asking for them may block.
func (u User) Listener(l net.Listener, report func(error)) net.Listener {
	return &listener{Listener: l, user: u, report: report}
}

type listener struct {
	net.Listener
	user     User
	report   func(error)
	reported sync.Once
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if _, isSocket := c.(*net.TCPConn); err != nil || !isSocket {
			return c, err
		}
		if err = l.user.expect(owner(addrPort(c.RemoteAddr()), addrPort(c.LocalAddr()))); err == nil {
			return c, nil
		}
		_ = c.Close() // nothing was sent
		switch {
		case errors.Is(err, ErrOtherUser):
			l.reported.Do(func() { l.report(err) })
		case !errors.Is(err, errNoSocket): // out of file descriptors, mostly
			return nil, err
		}
	}
}

// AcceptSmallSegments passes vnet.AcceptSmallSegments on.
func (l *listener) AcceptSmallSegments() { vnet.AcceptSmallSegments(l.Listener) }

func listenerOwner(at netip.AddrPort) (User, error) { return owner(at, netip.AddrPort{}) }

// addrPort returns the zero value for an address that is not TCP's.
func addrPort(a net.Addr) netip.AddrPort {
	tcp, _ := a.(*net.TCPAddr)
	at := tcp.AddrPort()
	return netip.AddrPortFrom(at.Addr().Unmap(), at.Port())
}
