// Package cpunet is a network in virtual time whose processes share a few cores. Handshakes and messages cost CPU
// time, so a cluster on it can be overloaded. Nodes use it through Config.Listener and Config.Dial.
package cpunet

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// The costs are those of a 2 GHz core. Each connection is charged for TLS, whether or not the nodes use it.
const (
	handshakeCost = 2400 * time.Microsecond // both ends together
	acceptCost    = 200 * time.Microsecond
	messageCost   = 100 * time.Microsecond

	backlog = 4096 // of a listener
)

// Network connects processes without latency. Its methods are safe for concurrent use.
type Network struct {
	cores      cores
	listeners  sync.Map // *listener by host:port
	cuts       sync.Map // the keys are [2]*Process
	handshakes atomic.Int64
}

// New returns a network whose processes share so many cores.
func New(n int) *Network { return &Network{cores: cores{idle: n, slowdown: 1}} }

// SetSlowdown multiplies all costs from now on, as if another program took the cores.
func (n *Network) SetSlowdown(factor int) {
	n.cores.mu.Lock()
	defer n.cores.mu.Unlock()
	n.cores.slowdown = time.Duration(factor)
}

// Handshakes counts the handshakes that have begun.
func (n *Network) Handshakes() int { return int(n.handshakes.Load()) }

// Cut permanently drops all bytes between two processes. Connects still succeed, as they do behind a proxy.
func (n *Network) Cut(a, b *Process) {
	n.cuts.Store([2]*Process{a, b}, struct{}{})
	n.cuts.Store([2]*Process{b, a}, struct{}{})
}

// Process is one node's access to the network.
type Process struct {
	network *Network
	address address

	// Guarded by the mu of the network's cores.
	jobs      []job
	scheduled bool // it runs, or is runnable
}

// NewProcess adds a process that listens at host:port.
func (n *Network) NewProcess(at string) *Process { return &Process{network: n, address: address(at)} }

func (p *Process) spend(cost time.Duration, done func()) { p.network.cores.spend(p, job{cost, done}) }

// Listen returns a Config.Listener, which replaces the process's earlier one.
func (p *Process) Listen() net.Listener {
	l := &listener{process: p, backlog: make(chan net.Conn, backlog)}
	l.open, l.close = context.WithCancel(context.Background())
	p.network.listeners.Store(p.address.String(), l)
	return l
}

// Dial is a Config.Dial. As with TCP, a connect succeeds at once, however busy the listening process is.
func (p *Process) Dial(_ context.Context, _, to string) (net.Conn, error) {
	found, _ := p.network.listeners.Load(to)
	l, isKnown := found.(*listener)
	if !isKnown || l.open.Err() != nil {
		return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	}
	near, far := connect(p, l.process)
	l.process.spend(acceptCost, func() {
		select {
		case l.backlog <- far:
		default:
			_ = far.Close() // it cannot fail
		}
	})
	return near, nil
}

type address string

func (address) Network() string  { return "tcp" }
func (a address) String() string { return string(a) }

type listener struct {
	process *Process
	backlog chan net.Conn
	open    context.Context
	close   context.CancelFunc
}

func (l *listener) Addr() net.Addr { return l.process.address }

func (l *listener) Close() error {
	l.close()
	return nil
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.backlog:
		return c, nil
	case <-l.open.Done():
		return nil, net.ErrClosed
	}
}
