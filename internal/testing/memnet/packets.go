package memnet

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"
)

// maxQueuedPackets is a socket's receive buffer. Further datagrams are lost.
const maxQueuedPackets = 1024

// socket sends and receives datagrams. Those that are sent into a cut link are lost.
type socket struct {
	host    *Host
	address netip.AddrPort
	queue   chan packet
	done    chan struct{}
	closing sync.Once
}

type packet struct {
	from netip.AddrPort
	data []byte
}

// ListenPacket implements gossip.Network. The host's name must be an IP address, and the port must not be 0.
func (h *Host) ListenPacket(address string) (net.PacketConn, error) {
	port, err := h.own(address)
	if err != nil {
		return nil, err
	}
	local, err := netip.ParseAddrPort(net.JoinHostPort(h.name, port))
	if err != nil {
		return nil, err
	}
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.sockets[local.String()] != nil {
		return nil, fmt.Errorf("listen on %s: %w", local, syscall.EADDRINUSE)
	}
	s := &socket{host: h, address: local, queue: make(chan packet, maxQueuedPackets), done: make(chan struct{})}
	n.sockets[local.String()] = s
	return s, nil
}

func (s *socket) WriteTo(b []byte, address net.Addr) (int, error) {
	udp, ok := address.(*net.UDPAddr)
	if !ok {
		return 0, syscall.EINVAL
	}
	to := udp.AddrPort()
	if s.host.killed.Load() {
		return 0, syscall.ENETDOWN
	}
	n := s.host.network
	n.sent.Add(int64(len(b)))
	n.mu.Lock()
	link, receiver := n.stateLocked(s.host.name, to.Addr().String()), n.sockets[to.String()]
	link.cut = link.cut || n.routers[to.Addr().String()] != ""
	n.mu.Unlock()
	link.sent.Add(int64(len(b)))
	if receiver != nil && !link.cut && !link.quality.NoDatagrams && !link.quality.loses(len(b)) && !link.dice.drops(link.quality) {
		p := packet{s.address, slices.Clone(b)}
		time.AfterFunc(link.latency, func() {
			select {
			case receiver.queue <- p:
			default:
			}
		})
	}
	return len(b), nil
}

func (s *socket) ReadFrom(b []byte) (int, net.Addr, error) {
	select {
	case p := <-s.queue:
		return copy(b, p.data), net.UDPAddrFromAddrPort(p.from), nil
	case <-s.done:
		return 0, nil, net.ErrClosed
	}
}

func (s *socket) Close() error {
	s.closing.Do(func() {
		n := s.host.network
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.sockets, s.address.String())
		close(s.done)
	})
	return nil
}

func (s *socket) LocalAddr() net.Addr { return net.UDPAddrFromAddrPort(s.address) }

// Gossip sets no deadline on its socket.

func (*socket) SetDeadline(time.Time) error      { return errors.ErrUnsupported }
func (*socket) SetReadDeadline(time.Time) error  { return errors.ErrUnsupported }
func (*socket) SetWriteDeadline(time.Time) error { return errors.ErrUnsupported }
