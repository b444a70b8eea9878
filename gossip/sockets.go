package gossip

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/go-sockaddr"
	"github.com/hashicorp/memberlist"

	"github.com/copycat-replication/copycat/internal/sys/errno"
	"github.com/copycat-replication/copycat/internal/sys/oneport"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/internal/sys/vnet"
	"github.com/copycat-replication/copycat/security"
)

// Why not memberlist.NetTransport: it wraps no errors, so that an address in
// use can only be told by its text; its dials cannot be cancelled, so that Close
// would wait for a silent peer for up to 30 s; and nobody knows which
// connections are still open.

const (
	maxPacket    = 65536
	bindAttempts = 10 // with port 0, the UDP port of the TCP port's number may be taken
	// maxStreams bounds the streams that others have opened, and those that this
	// node has: strangers who connect and say nothing must not keep it from
	// speaking.
	maxStreams = 256
)

// Network carries streams and datagrams, as TCP and UDP do. Addresses are ip:port, and one that is taken is
// syscall.EADDRINUSE. Implementations are safe for concurrent use.
type Network interface {
	// Listen returns a listener whose address is a *net.TCPAddr.
	Listen(address string) (net.Listener, error)
	// ListenPacket returns a socket whose peers are *net.UDPAddr.
	ListenPacket(address string) (net.PacketConn, error)
	// Dial gives up when ctx ends.
	Dial(ctx context.Context, address string) (net.Conn, error)
}

// sockets is a memberlist transport over UDP and TCP.
type sockets struct {
	network   Network
	tcp       net.Listener   // nil if the node only dials out
	udp       net.PacketConn // may be nil with a single port
	streamed  *packetStreams // for nodes with a single port
	forwarder *forwarder     // likewise
	advertise netip.Addr
	port      int
	key       security.Stage // unless it is Off, what comes is screened: see screen.go
	packets   chan *memberlist.Packet
	streams   chan net.Conn
	ctx       context.Context
	stop      context.CancelFunc
	readers   sync.WaitGroup

	mu      sync.Mutex
	closed  bool                 // guarded by mu, as what follows
	dialed  map[*stream]struct{} // not closed yet
	inbound []*stream            // likewise, and not cut; oldest first
	cut     map[*stream]struct{} // inbound ones that were, and whose user has not closed them yet
	empty   sync.WaitGroup       // one per open stream
}

var _ memberlist.NodeAwareTransport = (*sockets)(nil)

// listen binds TCP and UDP to the same port.
func listen(network *routes, address string, port int, advertise netip.Addr, key security.Stage) (*sockets, error) {
	var err error
	for range bindAttempts {
		var s *sockets
		if s, err = listenOnce(network, address, port, advertise, key); err == nil {
			return s, nil
		}
		if port != 0 || !errors.Is(err, ErrAddressInUse) {
			break
		}
	}
	return nil, err
}

func listenOnce(network *routes, address string, port int, advertise netip.Addr, key security.Stage) (*sockets, error) {
	ip := net.ParseIP(address)
	tcp, err := network.Listen((&net.TCPAddr{IP: ip, Port: port}).String())
	if err != nil {
		return nil, bindError("TCP", address, port, err)
	}
	vnet.AcceptSmallSegments(tcp) // gossip sends little, and must pass an MTU black hole
	port = tcp.Addr().(*net.TCPAddr).Port
	udp, err := network.ListenPacket((&net.UDPAddr{IP: ip, Port: port}).String())
	if err != nil {
		return nil, errors.Join(bindError("UDP", address, port, err), tcp.Close())
	}
	return newSockets(network, tcp, udp, netip.AddrPortFrom(advertise, uint16(port)), key), nil
}

// listenOnSinglePort takes the streams from the transport's port. UDP on that port only serves peers with two ports.
func (g *Gossip) listenOnSinglePort(network *routes, address string, port int, advertise netip.Addr, key security.Stage) (*sockets, error) {
	where := net.JoinHostPort(address, strconv.Itoa(port))
	tcp, err := network.Listen(where)
	if err != nil {
		return nil, bindError("TCP", address, port, err)
	}
	var udp net.PacketConn
	if !g.routes.IsProgramsOwn() {
		if udp, err = network.ListenPacket(where); err != nil {
			g.log.Warn("no UDP socket on the single port: gossip with nodes that have two ports falls back to TCP", "error", err)
		}
	}
	return newSockets(network, tcp, udp, netip.AddrPortFrom(advertise, uint16(port)), key), nil
}

func newSockets(network *routes, tcp net.Listener, udp net.PacketConn, at netip.AddrPort, key security.Stage) *sockets {
	s := &sockets{
		network: network, tcp: tcp, udp: udp, advertise: at.Addr(), port: int(at.Port()), key: key,
		packets: make(chan *memberlist.Packet), streams: make(chan net.Conn),
		dialed: make(map[*stream]struct{}), cut: make(map[*stream]struct{}),
	}
	s.ctx, s.stop = context.WithCancel(context.Background())
	s.streamed = &packetStreams{ctx: s.ctx, routes: network, queues: make(map[netip.AddrPort]*outbound)}
	s.forwarder = newForwarder(s.streamed, s.deliver)
	s.streamed.deliver = s.forwarder.receive
	if tcp != nil {
		s.readers.Go(s.accept)
	}
	if udp != nil {
		s.readers.Go(s.receive)
	}
	return s
}

func bindError(protocol, address string, port int, err error) error {
	where := net.JoinHostPort(address, strconv.Itoa(port))
	if errno.Is(err, syscall.EADDRINUSE) {
		return fmt.Errorf("gossip on %s %s: %w: %w", protocol, where, ErrAddressInUse, err)
	}
	return fmt.Errorf("gossip on %s %s: %w", protocol, where, err)
}

func (s *sockets) accept() {
	for {
		conn, err := s.tcp.Accept()
		if err != nil {
			// Out of files, most likely: wait for some to close.
			if pace.Sleep(s.ctx, 50*time.Millisecond) != nil {
				return
			}
			continue
		}
		if sorted, ok := conn.(*oneport.Conn); ok && sorted.CarriesPackets() {
			s.streamed.accept(conn)
			continue
		}
		tracked, err := s.track(conn, true)
		if err != nil {
			continue
		}
		select {
		case s.streams <- tracked:
		case <-s.ctx.Done():
			_ = tracked.Close()
			return
		}
	}
}

func (s *sockets) receive() {
	buf := make([]byte, maxPacket)
	for {
		n, from, err := s.udp.ReadFrom(buf)
		if err != nil {
			if pace.Sleep(s.ctx, 10*time.Millisecond) != nil {
				return
			}
			continue
		}
		s.deliver(buf[:n], from)
	}
}

// deliver passes a copy of a packet to memberlist, which keeps it.
func (s *sockets) deliver(packet []byte, from net.Addr) {
	screened := screenPacket(packet, s.key)
	if len(screened) == 0 {
		return
	}
	select {
	case s.packets <- &memberlist.Packet{Buf: slices.Clone(screened), From: from, Timestamp: time.Now()}:
	case <-s.ctx.Done():
	}
}

// FinalAdvertiseAddr returns what Start resolved.
func (s *sockets) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return s.advertise.AsSlice(), s.port, nil
}

func (s *sockets) WriteTo(b []byte, addr string) (time.Time, error) {
	return s.WriteToAddress(b, memberlist.Address{Addr: addr})
}

func (s *sockets) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	to, err := netip.ParseAddrPort(a.Addr)
	if err != nil {
		return time.Time{}, err
	}
	switch to = netip.AddrPortFrom(to.Addr().Unmap(), to.Port()); {
	case s.streamed.routes.isSingle(to):
		s.forwarder.send(to, b)
	case s.udp != nil: // or else the packet is lost, and memberlist falls back to TCP
		_, err = s.udp.WriteTo(b, net.UDPAddrFromAddrPort(to))
	}
	return time.Now(), err
}

func (s *sockets) PacketCh() <-chan *memberlist.Packet { return s.packets }
func (s *sockets) StreamCh() <-chan net.Conn           { return s.streams }

func (s *sockets) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	return s.DialAddressTimeout(memberlist.Address{Addr: addr}, timeout)
}

func (s *sockets) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return s.dial(s.ctx, a, timeout)
}

// dial is DialAddressTimeout with a context of the caller's, which must end
// no later than the transport's.
func (s *sockets) dial(ctx context.Context, a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := s.network.Dial(vnet.WithSmallSegments(ctx, true), a.Addr)
	if err != nil {
		return nil, err
	}
	// memberlist sets no deadline for user messages: a peer that stops reading
	// would hold the sender for ever.
	if err := conn.SetDeadline(time.Now().Add(timeout)); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return s.track(conn, false)
}

// Shutdown closes the sockets and every stream, and returns when memberlist
// has let go of all of them. memberlist still reads the channels meanwhile.
func (s *sockets) Shutdown() error {
	s.stop()
	var err error
	if s.tcp != nil {
		err = s.tcp.Close()
	}
	if s.udp != nil {
		err = errors.Join(err, s.udp.Close())
	}
	s.readers.Wait()
	s.streamed.wait()
	s.mu.Lock()
	s.closed = true
	open := slices.Concat(s.inbound, slices.Collect(maps.Keys(s.dialed)))
	s.mu.Unlock()
	for _, conn := range open {
		_ = conn.Conn.Close() // its user, woken by this, closes the stream
	}
	s.empty.Wait()
	return err
}

// track makes a stream that Shutdown knows of. When others have opened too many,
// the oldest one is cut: an honest exchange takes some round trips.
func (s *sockets) track(conn net.Conn, inbound bool) (net.Conn, error) {
	tracked := &stream{Conn: conn, sockets: s, awaitsLabel: inbound}
	if s.key != security.Off {
		tracked.screen = newStreamScreen(inbound)
	}
	var oldest *stream
	s.mu.Lock()
	full := !inbound && len(s.dialed) >= maxStreams || inbound && len(s.cut) >= maxStreams
	closed := s.closed
	switch {
	case closed || full:
	case inbound:
		if len(s.inbound) >= maxStreams {
			oldest = s.inbound[0]
			s.inbound = slices.Delete(s.inbound, 0, 1)
			s.cut[oldest] = struct{}{}
		}
		s.inbound = append(s.inbound, tracked)
		s.empty.Add(1)
	default:
		s.dialed[tracked] = struct{}{}
		s.empty.Add(1)
	}
	s.mu.Unlock()
	if oldest != nil {
		_ = oldest.Conn.Close() // its user, woken by this, closes the stream
	}
	switch {
	case closed:
		return nil, errors.Join(net.ErrClosed, conn.Close())
	case full:
		return nil, errors.Join(fmt.Errorf("more than %d gossip streams", maxStreams), conn.Close())
	}
	return tracked, nil
}

// untrack forgets a stream that its user has closed.
func (s *sockets) untrack(c *stream) {
	s.mu.Lock()
	delete(s.dialed, c)
	delete(s.cut, c)
	if i := slices.Index(s.inbound, c); i >= 0 {
		s.inbound = slices.Delete(s.inbound, i, i+1)
	}
	s.mu.Unlock()
	s.empty.Done()
}

// stream is a TCP connection that its transport knows of until it is closed.
type stream struct {
	net.Conn
	sockets *sockets
	screen  streamScreen // of the one goroutine that reads
	once    sync.Once
	err     error
	// awaitsLabel says that the stream is inbound, and nothing has been read. It is the reader's too.
	awaitsLabel bool
}

func (c *stream) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	switch {
	case !c.awaitsLabel:
	case n > 0 && b[0] != labelType:
		return 0, fmt.Errorf("%w: the connection begins with %s", ErrMalformed, oneport.Describe(b[:n]))
	case n > 0:
		c.awaitsLabel = false
	case err != nil:
		return 0, io.EOF // a health check, however it ends; see expected
	}
	if refusal := c.screen.check(b[:n]); refusal != nil {
		return 0, refusal
	}
	return n, err
}

func (c *stream) Close() error {
	c.once.Do(func() {
		c.err = c.Conn.Close()
		c.sockets.untrack(c)
	})
	return c.err
}

// Write closes the stream when it fails: memberlist forgets to, when the label
// cannot be written to a fresh connection.
func (c *stream) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	if err != nil {
		_ = c.Close()
	}
	return n, err
}

// advertised finds the IP address to tell others.
func advertised(ctx context.Context, host, bind string) (netip.Addr, error) {
	bound, err := netip.ParseAddr(bind)
	if err != nil {
		return netip.Addr{}, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	if host != "" {
		addrs, err := resolve(ctx, host)
		if err != nil {
			return netip.Addr{}, fmt.Errorf("%w: advertised host %q: %w", ErrNoAddress, host, err)
		}
		for _, addr := range addrs {
			// An address that the bound family can be reached at.
			if bound.IsUnspecified() || addr.Is4() == bound.Unmap().Is4() {
				return addr, nil
			}
		}
		return netip.Addr{}, fmt.Errorf("%w: advertised host %q has no address of the kind of %s", ErrNoAddress, host, bind)
	}
	if !bound.IsUnspecified() {
		return bound.Unmap(), nil
	}
	for _, find := range []func() (string, error){sockaddr.GetPrivateIP, sockaddr.GetPublicIP} {
		text, err := find()
		if err != nil {
			return netip.Addr{}, fmt.Errorf("%w: %w", ErrNoAddress, err)
		}
		if addr, err := netip.ParseAddr(text); err == nil {
			return addr.Unmap(), nil
		}
	}
	return netip.Addr{}, fmt.Errorf("%w: no interface has a private or public address; set AdvertiseHost", ErrNoAddress)
}

// resolve turns a host name or IP address into addresses.
func resolve(ctx context.Context, host string) ([]netip.Addr, error) {
	if addr, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{addr.Unmap()}, nil
	}
	addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return nil, err
	}
	for i := range addrs {
		addrs[i] = addrs[i].Unmap()
	}
	return addrs, nil
}
