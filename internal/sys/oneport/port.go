// Package oneport lets gossip and the transport share one port, which may be the program's own.
//
// The node gives a [Port] to both layers as their Network, and each recognizes it by its type. The transport owns the
// listener, and has [Port.Sort] look at each inbound connection before its handshake:
//
//	244           a stream of memberlist, which begins with its label
//	245           a stream of gossip's packets
//	22, with ALPN one of these two inside TLS that only routes (tls.go)
//	anything else the transport's
package oneport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/internal/sys/vnet"
)

// Network is gossip.Network.
type Network interface {
	Listen(address string) (net.Listener, error)
	ListenPacket(address string) (net.PacketConn, error)
	Dial(ctx context.Context, address string) (net.Conn, error)
}

// Port says how a node reaches other nodes, and how they reach it. A node with two ports has a Port too, because its
// peers may have a single one. The exported fields do not change after the first call. It is safe for concurrent use.
type Port struct {
	Base   Network // nil: the operating system's
	Single bool    // this node's gossip shares the transport's port
	TLS    bool    // the node has a key or certificates, so gossip to a name travels inside TLS

	// Listener and Dialer are the program's, or nil.
	Listener net.Listener
	Dialer   func(ctx context.Context, network, address string) (net.Conn, error)

	inbox inbox

	mu    sync.Mutex
	known Recent[string, lastAddress] // by name:port
}

func (p *Port) base() Network { return cmp.Or[Network](p.Base, vnet.OS{}) }

// IsProgramsOwn reports whether the program supplies a part of the network. The node then opens no UDP socket.
func (p *Port) IsProgramsOwn() bool { return p.Listener != nil || p.Dialer != nil }

// Listen returns the listener for gossip. With a single port it yields the connections that Sort finds.
func (p *Port) Listen(address string) (net.Listener, error) {
	if p.Single {
		return p.inbox.open(), nil
	}
	return p.base().Listen(address)
}

// ListenPacket opens a UDP socket.
func (p *Port) ListenPacket(address string) (net.PacketConn, error) {
	return p.base().ListenPacket(address)
}

// Dial connects to host:port, through the program's dialer if there is one.
func (p *Port) Dial(ctx context.Context, address string) (net.Conn, error) {
	if p.Dialer == nil {
		return p.base().Dial(ctx, address)
	}
	c, err := p.Dialer(ctx, "tcp", address)
	switch {
	case err != nil:
		vnet.AwaitExpiry(ctx)
		return nil, err
	case c == nil:
		return nil, errors.New("the program's Dial returned neither a connection nor an error")
	}
	c = Adopt(c)
	if err := c.SetDeadline(time.Time{}); err != nil { // the dialer may have left that of its own handshake
		_ = c.Close()
		return nil, fmt.Errorf("clearing the deadline of a connection from the program's Dial: %w", err)
	}
	return c, nil
}

// ownLookup bounds the lookup of IsAbout.
const ownLookup = 1500 * time.Millisecond

// IsAbout reports whether an error of Dial is about the address that was dialed. That of the program's dialer is so only
// if it comes from a direct connection to the address, because a proxy that is down refuses connections too.
func (p *Port) IsAbout(ctx context.Context, address string, err error) bool {
	if p.Dialer == nil {
		return true
	}
	op, ok := errors.AsType[*net.OpError](err)
	if !ok || op.Op != "dial" {
		return false
	}
	dialed, _ := op.Addr.(*net.TCPAddr)
	host, port, _ := net.SplitHostPort(address) // a malformed address has no port that could match
	if dialed == nil || strconv.Itoa(dialed.Port) != port {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, ownLookup)
	defer cancel()
	found, _ := p.LookUp(ctx, host) // without an address, the error stays a doubt
	return slices.ContainsFunc(found, func(ip netip.Addr) bool { return dialed.IP.Equal(ip.AsSlice()) })
}

// Resolver is a Network with its own name service, as in a simulation.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
}

// LookUp returns the addresses of a name.
func (p *Port) LookUp(ctx context.Context, host string) ([]netip.Addr, error) {
	if r, ok := p.Base.(Resolver); ok {
		return r.LookupNetIP(ctx, "ip", host)
	}
	return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
}

// namelessFor is how long a name is not looked up after a lookup has failed. A name server that is down would
// otherwise use up the time of every dial.
const namelessFor = 30 * time.Second

// lastAddress is where a name has led.
type lastAddress struct {
	address      string // ip:port
	lookupFailed time.Time
}

// DialName is Dial for a node's name. While the name cannot be looked up, it dials where the name has led last.
func (p *Port) DialName(ctx context.Context, name string) (net.Conn, error) {
	if p.Dialer != nil {
		return p.Dial(ctx, name)
	}
	last, known := p.last(name)
	if known && time.Since(last.lookupFailed) < namelessFor {
		c, err := p.Dial(ctx, last.address)
		if err != nil {
			p.setLast(name, lastAddress{address: last.address})
		}
		return c, err
	}
	c, err := p.Dial(ctx, name)
	switch _, unresolved := errors.AsType[*net.DNSError](err); {
	case err == nil:
		p.setLast(name, lastAddress{address: c.RemoteAddr().String()})
	case unresolved && known:
		p.setLast(name, lastAddress{last.address, time.Now()})
		if ctx.Err() == nil {
			return p.DialName(ctx, name)
		}
	}
	return c, err
}

// LastAddress returns the ip:port at which DialName has last reached a name.
func (p *Port) LastAddress(name string) (string, bool) {
	last, known := p.last(name)
	return last.address, known
}

// Recall sets the LastAddress of a name to that of an earlier run.
func (p *Port) Recall(name, address string) { p.setLast(name, lastAddress{address: address}) }

// Forget drops the LastAddress of a name, because somebody else answers there.
func (p *Port) Forget(name string) { p.setLast(name, lastAddress{}) }

func (p *Port) last(name string) (lastAddress, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	last, _ := p.known.Get(name)
	return last, last.address != ""
}

func (p *Port) setLast(name string, last lastAddress) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.known.Put(name, last)
}

// NamedPrefix marks the address of a node that is known only by its name, among the addresses that gossip
// hands out to be remembered.
const NamedPrefix = "named/"
