package virtual

import (
	"context"
	"net"
	"net/netip"
	"strings"

	"github.com/copycat-replication/copycat/internal/testing/memnet"
)

// namedHost is a machine's network with the simulation's name service, which knows the Hostname of each machine.
// No name server is asked.
type namedHost struct {
	*memnet.Host
	c *Cluster
}

// publishLocked has a machine's Hostname lead to it.
func (c *Cluster) publishLocked(m *machine) {
	if c.names == nil {
		c.names = make(map[string]string)
	}
	m.hostname = m.config.Hostname
	c.names[strings.ToLower(m.hostname)] = Host(m.index)
}

// ForgetNames makes each Hostname fail to resolve, until its machine starts again.
func (c *Cluster) ForgetNames() {
	c.Note("forget all names")
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.names)
}

// lookUp implements node.Environment.Lookup.
func (c *Cluster) lookUp(_ context.Context, host string) ([]string, error) {
	if net.ParseIP(host) != nil {
		return []string{host}, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if ip, known := c.names[strings.ToLower(strings.TrimSuffix(host, "."))]; known {
		return []string{ip}, nil
	}
	return nil, &net.DNSError{Err: "no machine of the simulation has that Hostname", Name: host, IsNotFound: true}
}

// LookupNetIP implements oneport.Resolver.
func (h namedHost) LookupNetIP(ctx context.Context, _, host string) ([]netip.Addr, error) {
	found, err := h.c.lookUp(ctx, host)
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
	found, err := h.c.lookUp(ctx, host)
	if err != nil {
		return nil, err
	}
	return h.Host.Dial(ctx, net.JoinHostPort(found[0], port))
}
