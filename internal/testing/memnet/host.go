package memnet

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/copycat-replication/copycat/internal/sys/vnet"
)

// Host is the network as one host sees it.
type Host struct {
	network *Network
	name    string
	killed  atomic.Bool
}

// Kill keeps the process that uses h from listening, dialing and sending datagrams. Its goroutines may go on
// running beside its successor, which uses another Host of the same name.
func (h *Host) Kill() { h.killed.Store(true) }

// own splits an address that the host may listen on.
func (h *Host) own(address string) (port string, err error) {
	host, port, err := net.SplitHostPort(address)
	switch ip := net.ParseIP(host); {
	case err != nil:
		return "", err
	case h.killed.Load():
		return "", syscall.ENETDOWN
	case host != h.name && host != "" && !ip.IsUnspecified():
		return "", fmt.Errorf("listen on %s: not an address of host %s: %w", address, h.name, syscall.EADDRNOTAVAIL)
	}
	return port, nil
}

// Listen implements transport.Network.
func (h *Host) Listen(address string) (net.Listener, error) {
	port, err := h.own(address)
	if err != nil {
		return nil, err
	}
	host := h.name
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	if port == "0" {
		for {
			port = strconv.Itoa(n.freePortLocked())
			if _, taken := n.listeners[net.JoinHostPort(host, port)]; !taken {
				break
			}
		}
	}
	address = net.JoinHostPort(host, port)
	if _, taken := n.listeners[address]; taken {
		return nil, fmt.Errorf("listen on %s: %w", address, syscall.EADDRINUSE)
	}
	l := &listener{
		network: n, host: host, address: addressOf(host, port),
		backlog: make(chan *conn, maxBacklog), done: make(chan struct{}),
	}
	n.listeners[address] = l
	return l, nil
}

// Dial implements transport.Network. It takes a round trip. While the link is cut in
// either direction it waits.
func (h *Host) Dial(ctx context.Context, address string) (net.Conn, error) {
	n := h.network
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	for {
		n.mu.Lock()
		out, back := n.stateLocked(h.name, host), n.stateLocked(host, h.name)
		cut, wait, changed := out.cut || back.cut || n.routers[host] != "" && host != h.name, out.latency+back.latency, n.changed
		n.mu.Unlock()
		if cut {
			select {
			case <-changed:
				continue
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		if wait > 0 {
			timer := time.NewTimer(wait)
			select {
			case <-timer.C:
			case <-ctx.Done():
				timer.Stop()
				return nil, ctx.Err()
			}
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		small, _ := vnet.SmallSegments(ctx)
		return h.connect(host, address, small)
	}
}

// connect makes a connection if somebody listens.
func (h *Host) connect(to, address string, small bool) (net.Conn, error) {
	n, from := h.network, h.name
	n.mu.Lock()
	defer n.mu.Unlock()
	if h.killed.Load() {
		return nil, syscall.ENETDOWN
	}
	l := n.listeners[address]
	if l == nil {
		return nil, fmt.Errorf("dial %s: %w", address, syscall.ECONNREFUSED)
	}
	local := addressOf(cmp.Or(n.routers[from], from), strconv.Itoa(n.freePortLocked()))
	out, back := newPipe(from, to, Window), newPipe(to, from, Window)
	for _, p := range []*pipe{out, back} {
		link := n.stateLocked(p.from, p.to)
		p.held, p.latency, p.quality, p.dice, p.small = link.cut, link.latency, link.quality, link.dice, small || l.small.Load()
		p.sent = link.sent
	}
	near := &conn{network: n, local: local, remote: l.address, in: back, out: out}
	far := &conn{network: n, local: l.address, remote: local, in: out, out: back}
	select {
	case l.backlog <- far:
	default:
		return nil, fmt.Errorf("dial %s: backlog full: %w", address, syscall.ECONNREFUSED)
	}
	n.conns[near], n.conns[far] = struct{}{}, struct{}{}
	return near, nil
}

// listener hands out the far ends of connections.
type listener struct {
	network *Network
	host    string
	address net.Addr
	backlog chan *conn
	done    chan struct{}
	once    sync.Once
	small   atomic.Bool
}

func (l *listener) Addr() net.Addr { return l.address }

func (l *listener) Accept() (net.Conn, error) {
	select {
	case <-l.done:
		return nil, net.ErrClosed
	default:
	}
	select {
	case c := <-l.backlog:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// Close frees the address and closes the connections that nobody accepted.
func (l *listener) Close() error {
	l.once.Do(func() {
		n := l.network
		n.mu.Lock()
		delete(n.listeners, l.address.String()) // from here on connect adds none
		close(l.done)
		n.mu.Unlock()
		for {
			select {
			case c := <-l.backlog:
				_ = c.Close() // never fails
			default:
				return
			}
		}
	})
	return nil
}
