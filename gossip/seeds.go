package gossip

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/copycat-replication/copycat/internal/sys/oneport"
)

// A seed is a configured or remembered host:port. Its name may stand for several nodes, as a headless service does,
// and each of them may be a member. So every address of the name is asked. Only the program's dialer gets the name
// itself, which must then stand for one node.

// lookUpSeed returns the addresses that a seed stands for.
func (g *Gossip) lookUpSeed(ctx context.Context, seed string) ([]netip.AddrPort, error) {
	host, port, err := splitHostPort(seed)
	if err != nil {
		return nil, err
	}
	if isName(host) {
		named := netip.AddrPortFrom(route{host: host}.alias(), port)
		if named == g.address() || g.contacts.answers(named) || g.routes.Dialer != nil {
			return []netip.AddrPort{g.routes.addSpelling(host, port)}, nil
		}
	}
	return g.lookUp(ctx, seed)
}

// lookUp returns the IP addresses that host:port stands for.
func (g *Gossip) lookUp(ctx context.Context, address string) ([]netip.AddrPort, error) {
	host, port, err := splitHostPort(address)
	if err != nil {
		return nil, err
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		return []netip.AddrPort{netip.AddrPortFrom(ip.Unmap(), port)}, nil
	}
	found, err := g.routes.LookUp(ctx, host)
	if err != nil {
		return nil, fmt.Errorf("resolving %s: %w", address, err)
	}
	addresses := make([]netip.AddrPort, 0, len(found))
	for _, ip := range found {
		addresses = append(addresses, netip.AddrPortFrom(ip.Unmap(), port))
	}
	return addresses, nil
}

// scoutFunc finds out who answers at an address.
type scoutFunc func(ctx context.Context, address string) (peer, error)

// scoutSeed finds out who is at one address of a seed. It also returns the address to use for that node from here on.
//
// With TLS, a seed's name may lead to an ingress, which needs TLS, or to a gossip port, which has none. A node
// tries its own kind first. A named node's answer counts only through TLS: an ingress may pass a plain connection to
// any node, whose answer would hide that the seed itself is silent.
func (g *Gossip) scoutSeed(ctx context.Context, seed string, address netip.AddrPort, scout scoutFunc) (peer, netip.AddrPort, error) {
	host, _, _ := splitHostPort(seed)
	if !g.routes.TLS || !isName(host) || address == g.address() {
		found, err := scout(ctx, address.String())
		return found, address, err
	}
	askPlain := func() (peer, netip.AddrPort, error) {
		via := address
		if isAlias(address) {
			via = g.routes.add(route{host: host, plain: true}, address.Port())
		}
		found, err := scout(ctx, via.String())
		if err == nil && isAlias(found.at) {
			return peer{}, via, fmt.Errorf("contacting %s: %w under that name", via, oneport.ErrNoGossip)
		}
		return found, via, err
	}
	askRouted := func() (peer, netip.AddrPort, error) {
		via := address
		if !isAlias(address) {
			via = g.routes.add(route{host: host, ip: address.Addr()}, address.Port())
		}
		found, err := scout(ctx, via.String())
		return found, via, err
	}
	first, second := askPlain, askRouted
	if g.routes.Single {
		first, second = second, first
	}
	found, via, err := first()
	if isOtherKind(err) {
		if found, via, err := second(); !isOtherKind(err) {
			return found, via, err
		}
	}
	return found, via, err
}

// isOtherKind reports whether a scout has connected to something that did not answer as gossip does.
func isOtherKind(err error) bool {
	return errors.Is(err, oneport.ErrNoGossip) || errors.Is(err, errNotGossip)
}

// withHandshake extends a time limit for a scout, whose two round trips become four with TLS and a proxy.
func (g *Gossip) withHandshake(limit time.Duration) time.Duration {
	if g.routes.Single && g.routes.TLS {
		return 2 * limit
	}
	return limit
}

// seedAddress is one address of a configured peer.
type seedAddress struct {
	seed    string
	address netip.AddrPort
}

// lead is the member that a seedAddress has led to. A named member's own address is no address of any seed, so
// without this the seed would count as missing, and be called without end.
type lead struct {
	to netip.AddrPort
	at time.Time
}

// leadLifetime is how long it takes to notice that an ingress routes a seed to another node.
const leadLifetime = 10 * time.Minute

// ledTo notes where a seed has led. It holds until that member restarts or dies, or for leadLifetime.
func (c *contacts) ledTo(from seedAddress, member netip.AddrPort) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, known := c.leads[from]; known || len(c.leads) < defaultLimits.nodes {
		c.leads[from] = lead{member, time.Now()}
	}
}

// isPresent reports whether a seed needs no contact, because it leads to a member that answers. A seed that has led
// to this node may be a balancer's, so it is tried again while this node is alone.
func (c *contacts) isPresent(from seedAddress, self netip.AddrPort) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	led := c.leads[from].to
	leadsToAMember := c.answersLocked(from.address) || c.answersLocked(led)
	isAlone := c.alive.Load() == 0
	return leadsToAMember || led == self && !isAlone
}
