// Package memnet is a network in memory, for tests of the transport and of whole nodes.
package memnet

import (
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

// Network is a network in memory, for whole clusters in one process. Links
// between hosts can be slow, cut, and broken while it runs. It uses no sockets
// and waits only on channels and timers: made inside a testing/synctest
// bubble, it runs in virtual time.
//
// Faults are those that TCP shows: nothing is lost from the middle of a
// connection. What is written into a cut link waits, and arrives when the link
// is healed, unless the connection was given up in the meantime.
type Network struct {
	mu        sync.Mutex
	links     map[link]*linkState
	listeners map[string]*listener
	conns     map[*conn]struct{}
	sockets   map[string]*socket
	off       map[string]bool   // hosts without power
	routers   map[string]string // the public address of each host behind NAT
	nextPort  int
	changed   chan struct{} // closed and replaced when links change

	seed uint64
	sent atomic.Int64
}

// link is one direction between two hosts.
type link struct{ from, to string }

type linkState struct {
	cut     bool
	latency time.Duration
	quality Quality
	dice    *dice
	sent    *atomic.Int64 // bytes
}

const (
	// Window is what one direction of a connection holds: a TCP window.
	Window     = 1 << 20
	maxBacklog = 128
)

// New returns a network without hosts. All links are up, and fast.
func New() *Network { return NewSeeded(rand.Uint64()) }

// NewSeeded is New for a network in which the seed decides which packets of each link are lost.
func NewSeeded(seed uint64) *Network {
	return &Network{
		seed:      seed,
		links:     make(map[link]*linkState),
		listeners: make(map[string]*listener),
		conns:     make(map[*conn]struct{}),
		sockets:   make(map[string]*socket),
		off:       make(map[string]bool),
		routers:   make(map[string]string),
		changed:   make(chan struct{}),
	}
}

// Host returns the network as the named host sees it: it listens on addresses
// of that host and dials from there. Addresses are "host:port"; listening on
// an empty host, or a wildcard, means the host itself.
func (n *Network) Host(name string) *Host { return &Host{network: n, name: name} }

// Sent returns the bytes that all hosts have written, in streams and datagrams.
func (n *Network) Sent() int64 { return n.sent.Load() }

// SentTo returns the part of Sent that one host has written to another.
func (n *Network) SentTo(from, to string) int64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.linkLocked(from, to).sent.Load()
}

// Open counts the open ends of connections, and the listeners.
func (n *Network) Open() (conns, listeners int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.conns), len(n.listeners)
}

// Stall holds what is written to the open connections, until their link changes. New connections work.
func (n *Network) Stall() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		c.out.update(func() { c.out.held = true })
	}
}

// Partition cuts the link between a and b in both directions.
func (n *Network) Partition(a, b string) {
	n.Cut(a, b)
	n.Cut(b, a)
}

// Cut cuts one direction: what from sends to to waits.
func (n *Network) Cut(from, to string) { n.SetCut(from, to, true) }

// SetCut cuts or heals one direction.
func (n *Network) SetCut(from, to string, cut bool) {
	n.change(from, to, func(l *linkState) { l.cut = cut })
}

// SetPower turns a host off or on. While it is off, all its links behave as if they were cut.
func (n *Network) SetPower(host string, on bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.off[host] = !on
	n.applyLocked(func(p *pipe) bool { return p.from == host || p.to == host })
}

// Heal ends Partition and Cut between a and b.
func (n *Network) Heal(a, b string) {
	n.change(a, b, func(l *linkState) { l.cut = false })
	n.change(b, a, func(l *linkState) { l.cut = false })
}

// SetLatency sets the time that bytes take between a and b, each way.
func (n *Network) SetLatency(a, b string, oneWay time.Duration) {
	n.change(a, b, func(l *linkState) { l.latency = oneWay })
	n.change(b, a, func(l *linkState) { l.latency = oneWay })
}

// SetLatencies is SetLatency for all pairs of the hosts, by their indexes. It visits each connection only once.
func (n *Network) SetLatencies(hosts []string, oneWay func(from, to int) time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for a, from := range hosts {
		for b, to := range hosts {
			if a != b {
				n.linkLocked(from, to).latency = oneWay(a, b)
			}
		}
	}
	n.applyLocked(func(*pipe) bool { return true })
}

// AddLatency changes the latency between a and b by d, each way.
func (n *Network) AddLatency(a, b string, d time.Duration) {
	n.change(a, b, func(l *linkState) { l.latency = max(0, l.latency+d) })
	n.change(b, a, func(l *linkState) { l.latency = max(0, l.latency+d) })
}

// Reset breaks all connections between a and b, as a router does that has lost
// its memory: both ends get ECONNRESET, what was on its way is lost. It returns
// how many connections that were.
func (n *Network) Reset(a, b string) int {
	return n.reset(func(p *pipe) bool { return p.from == a && p.to == b })
}

// Crash breaks all connections of a host and frees its addresses, as when its
// process is killed.
func (n *Network) Crash(host string) {
	n.mu.Lock()
	var gone []io.Closer
	for _, l := range n.listeners {
		if l.host == host {
			gone = append(gone, l)
		}
	}
	for _, s := range n.sockets {
		if s.host.name == host {
			gone = append(gone, s)
		}
	}
	n.mu.Unlock()
	for _, l := range gone {
		_ = l.Close() // never fails
	}
	n.reset(func(p *pipe) bool { return p.from == host })
}

// reset breaks the connections one of whose directions matches.
func (n *Network) reset(match func(*pipe) bool) int {
	n.mu.Lock()
	broken := make(map[*pipe]struct{})
	count := 0
	for c := range n.conns {
		if !match(c.in) && !match(c.out) {
			continue
		}
		if _, seen := broken[c.in]; !seen {
			count++
		}
		broken[c.in], broken[c.out] = struct{}{}, struct{}{}
	}
	n.mu.Unlock()
	for p := range broken {
		p.update(func() { p.reset = true })
	}
	return count
}

func (n *Network) change(from, to string, change func(*linkState)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change(n.linkLocked(from, to))
	n.applyLocked(func(p *pipe) bool { return p.from == from && p.to == to })
}

// applyLocked gives the matching pipes the state of their links, and wakes the dials.
func (n *Network) applyLocked(match func(*pipe) bool) {
	for c := range n.conns {
		for _, p := range []*pipe{c.out, c.in} { // the writer of c.in may have closed
			if match(p) {
				l := n.stateLocked(p.from, p.to)
				p.update(func() { p.held, p.latency, p.quality = l.cut || p.forgotten, l.latency, l.quality })
			}
		}
	}
	close(n.changed)
	n.changed = make(chan struct{})
}

// stateLocked returns a link's state, which is cut if a host at its ends is off.
func (n *Network) stateLocked(from, to string) linkState {
	l := *n.linkLocked(from, to)
	l.cut = l.cut || n.off[from] || n.off[to]
	return l
}

func (n *Network) linkLocked(from, to string) *linkState {
	l := n.links[link{from, to}]
	if l == nil {
		l = &linkState{dice: newDice(n.seed, link{from, to}), sent: new(atomic.Int64)}
		n.links[link{from, to}] = l
	}
	return l
}

// freePortLocked goes round the ephemeral ports.
func (n *Network) freePortLocked() int {
	n.nextPort++
	return 49152 + n.nextPort%(1<<14)
}

func (n *Network) forget(c *conn) {
	n.mu.Lock()
	delete(n.conns, c)
	n.mu.Unlock()
}
