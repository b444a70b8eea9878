package gossip

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/memberlist"

	"github.com/copycat-replication/copycat/internal/sys/oneport"
)

// memberlist identifies a node by IP address and port, which nodes behind an ingress share, and an overlay lacks. So a
// named node, one with a single port whose host is a name, gossips under an alias: a hash of the name in the discard
// prefix. Peers learn the name from the metadata, and dial the name. No alias leaves this package: see names.go.

var aliasPrefix = netip.MustParsePrefix("100::/64")

func isAlias(address netip.AddrPort) bool { return aliasPrefix.Contains(address.Addr()) }

func isName(host string) bool {
	_, err := netip.ParseAddr(host)
	return host != "" && err != nil
}

// route is what an alias stands for. That of a named node has only a host. The others lead to seeds (seeds.go).
type route struct {
	host  string
	ip    netip.Addr // dialed instead of host, which still goes into the TLS hello
	plain bool       // without TLS, although this node has it
}

// alias ignores the case of the name and a final dot. For a named node it is part of the wire format.
func (r route) alias() netip.Addr {
	text := strings.ToLower(strings.TrimSuffix(r.host, "."))
	if r.ip.IsValid() || r.plain {
		text = fmt.Sprint(text, " ", r.ip, " ", r.plain)
	}
	alias, hash := aliasPrefix.Addr().As16(), sha256.Sum256([]byte(text))
	copy(alias[8:], hash[:])
	return netip.AddrFrom16(alias)
}

// routes is the node's Network, extended by aliases. Its lock is held over nothing else.
type routes struct {
	*oneport.Port
	// ofNode says that a node has started gossip. For other callers two equal ports mean nothing.
	ofNode bool
	timing timing
	fleet  atomic.Pointer[fleet] // nil with two ports, and until a member is known

	mu      sync.Mutex
	aliases oneport.Recent[netip.Addr, route]
	members oneport.Recent[netip.AddrPort, listing] // those at IP addresses
}

// listing is what a member's metadata says about reaching it.
type listing struct {
	host   string
	single bool
}

func newRoutes(network Network, timing timing) *routes {
	port, ofNode := network.(*oneport.Port)
	if !ofNode {
		port = &oneport.Port{Base: network}
	}
	return &routes{Port: port, ofNode: ofNode, timing: timing}
}

// add returns the alias of a route.
func (r *routes) add(to route, port uint16) netip.AddrPort {
	alias := to.alias()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.aliases.Put(alias, to)
	return netip.AddrPortFrom(alias, port)
}

// addSpelling is add for a name that does not come from its node. The node's own spelling stays, if it is known.
func (r *routes) addSpelling(host string, port uint16) netip.AddrPort {
	to := route{host: host}
	if known, ok := r.find(to.alias()); ok {
		to = known
	}
	return r.add(to, port)
}

func (r *routes) find(alias netip.Addr) (route, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.aliases.Get(alias)
}

// learn notes the name of a node that has an alias. It fails if the alias is not that of the name.
func (r *routes) learn(n *memberlist.Node) error {
	address := advertisedBy(n)
	if !isAlias(address) {
		return nil
	}
	m, err := decodeIdentity(n.Meta)
	if to := (route{host: m.host}); err != nil || !isName(m.host) || to.alias() != address.Addr() {
		return fmt.Errorf("%w: the address of node %s does not match its name %q", ErrMalformed, n.Name, m.host)
	}
	r.add(route{host: m.host}, n.Port)
	return nil
}

func advertisedBy(n *memberlist.Node) netip.AddrPort {
	ip, _ := netip.AddrFromSlice(n.Addr)
	return netip.AddrPortFrom(ip.Unmap(), n.Port)
}

// list notes how a member is reached. Its two ports are equal only if it has a single one.
func (r *routes) list(address netip.AddrPort, m identity) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.members.Put(address, listing{m.host, r.ofNode && m.transportPort == int(address.Port())})
}

func (r *routes) listed(address netip.AddrPort) listing {
	r.mu.Lock()
	defer r.mu.Unlock()
	l, _ := r.members.Get(address)
	return l
}

// isSingle reports whether the node at an address has a single port, and so takes its packets from a stream.
func (r *routes) isSingle(address netip.AddrPort) bool {
	return isAlias(address) || r.listed(address).single
}

// Dial connects to an ip:port, which may be an alias.
func (r *routes) Dial(ctx context.Context, address string) (net.Conn, error) {
	to, _ := netip.ParseAddrPort(address)
	if !isAlias(to) {
		if host := r.listed(to).host; r.Dialer != nil && host != "" { // the program gets names unresolved
			address = joinHostPort(host, to.Port())
		}
		return r.Port.Dial(ctx, address)
	}
	way, known := r.find(to.Addr())
	var c net.Conn
	var err error
	switch {
	case !known:
		return nil, fmt.Errorf("dialing %s: the node's name is not known yet", address)
	case way.ip.IsValid():
		c, err = r.Port.Dial(ctx, netip.AddrPortFrom(way.ip, to.Port()).String())
	default:
		c, err = r.DialName(ctx, joinHostPort(way.host, to.Port()))
	}
	if err != nil || !r.TLS || way.plain {
		return c, err
	}
	return oneport.Route(ctx, c, way.host)
}

// forgetLastAddress stops dialing a named node at its last IP address, which somebody else has now. Only its name can
// lead to it again.
func (r *routes) forgetLastAddress(alias netip.AddrPort) {
	if way, named := r.find(alias.Addr()); named {
		r.Forget(joinHostPort(way.host, alias.Port()))
	}
}

func joinHostPort(host string, port uint16) string {
	return net.JoinHostPort(host, strconv.Itoa(int(port)))
}

func splitHostPort(address string) (host string, port uint16, _ error) {
	host, number, err := net.SplitHostPort(address)
	if err != nil {
		return "", 0, err
	}
	n, err := strconv.ParseUint(number, 10, 16)
	return host, uint16(n), err
}
