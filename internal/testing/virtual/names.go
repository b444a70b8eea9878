package virtual

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/memnet"
)

// namedHost is a machine's network with the simulation's name service, which knows the Hostname of each machine.
// No name server is asked.
type namedHost struct {
	*memnet.Host
	c     *Cluster
	index int // of the machine
}

// publishLocked has a machine's Hostname lead to it.
func (c *Cluster) publishLocked(m *machine) {
	if c.names == nil {
		c.names = make(map[string]string)
	}
	m.hostname = m.config.Hostname
	c.names[strings.ToLower(m.hostname)] = m.address
}

// ForgetNames makes each Hostname fail to resolve, until its machine starts again.
func (c *Cluster) ForgetNames() {
	c.Note("forget all names")
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.names)
}

// nameOutage is a fault of the name service.
type nameOutage struct {
	selected func(from, to int) bool
	after    time.Duration
}

// FailLookups makes a machine's lookups of another one's Hostname fail if selected accepts the pair, until repair is
// called. Each lookup fails after the given time.
func (c *Cluster) FailLookups(what string, after time.Duration, selected func(from, to int) bool) (repair func()) {
	c.Note("lookups of %s fail after %v", what, after)
	outage := &nameOutage{selected, after}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.outages = append(c.outages, outage)
	return func() {
		c.Note("lookups of %s work again", what)
		c.mu.Lock()
		defer c.mu.Unlock()
		c.outages = slices.DeleteFunc(c.outages, func(o *nameOutage) bool { return o == outage })
	}
}

// Move gives a machine that is down a new IP address, as a new pod has. Nothing answers at the former one.
// Its Hostname must be a name, which follows at its next start. Its links keep their cuts, but get the default latency.
func (c *Cluster) Move(i int) {
	c.mu.Lock()
	m := c.machines[i]
	former, next := m.address, fmt.Sprint("198.51.100.", 1+c.moves%MaxNodes) // also a range for documentation
	c.moves++
	m.address = next
	if m.config.BindAddress == former {
		m.config.BindAddress = next
	}
	for _, other := range c.machines {
		if other != m {
			c.Net.SetLatency(next, other.address, defaultLatency)
		}
	}
	c.Net.SetPower(former, false)
	c.applyCutsLocked()
	c.mu.Unlock()
	c.Note("move node %d to %s", i, next)
}

// address returns a machine's present IP address.
func (c *Cluster) address(i int) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.machines[i].address
}

// resolve returns the IP address of a Hostname, or "", and the outage that keeps a machine from learning it.
func (c *Cluster) resolve(from int, host string) (ip string, _ *nameOutage) {
	name := strings.TrimSuffix(host, ".")
	c.mu.Lock()
	defer c.mu.Unlock()
	to := slices.IndexFunc(c.machines, func(m *machine) bool { return strings.EqualFold(m.hostname, name) })
	for _, outage := range c.outages {
		if to >= 0 && outage.selected(from, to) {
			return "", outage
		}
	}
	return c.names[strings.ToLower(name)], nil
}

// lookUp implements node.Environment.Lookup.
func (h namedHost) lookUp(ctx context.Context, host string) ([]string, error) {
	if net.ParseIP(host) != nil {
		return []string{host}, nil
	}
	switch ip, outage := h.c.resolve(h.index, host); {
	case outage != nil:
		Sleep(ctx, outage.after)
		return nil, &net.DNSError{Err: "the simulation's name server fails", Name: host, IsTemporary: true, IsTimeout: outage.after > 0}
	case ip == "":
		return nil, &net.DNSError{Err: "no machine of the simulation has that Hostname", Name: host, IsNotFound: true}
	default:
		return []string{ip}, nil
	}
}

// LookupNetIP implements oneport.Resolver.
func (h namedHost) LookupNetIP(ctx context.Context, _, host string) ([]netip.Addr, error) {
	found, err := h.lookUp(ctx, host)
	if err != nil {
		return nil, err
	}
	ip, err := netip.ParseAddr(found[0])
	return []netip.Addr{ip}, err
}

// Dial implements gossip.Network.
func (h namedHost) Dial(ctx context.Context, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	found, err := h.lookUp(ctx, host)
	if err != nil {
		return nil, err
	}
	return h.Host.Dial(ctx, net.JoinHostPort(found[0], port))
}
