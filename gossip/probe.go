package gossip

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/copycat-replication/copycat/id"
)

// ProbeResult is what a node tells a process that is not a member.
type ProbeResult struct {
	Node    id.Node
	Cluster id.Cluster // zero while the node looks for a cluster
	// Published reports whether the node has announced replicas. It may have removed them since.
	Published bool
	// Live has the gossip addresses of the nodes that it considers alive, itself included.
	Live map[id.Node]netip.AddrPort
	// Named has name:port of the live nodes that have a single port and are dialed by name. They are not in Live.
	Named map[id.Node]string
}

// probeID names a probe. Its time is in 1970, so no node has this ID.
var probeID = id.Node{11: 'p', 'r', 'o', 'b', 'e'}

// Probe identifies the node at the other end of conn, a connection to its gossip port, and closes conn.
// It joins nothing. key is the cluster key, or empty if gossip is not encrypted.
func Probe(ctx context.Context, conn net.Conn, key []byte) (ProbeResult, error) {
	defer func() { _ = conn.Close() }()
	c := WAN.memberlist()
	c.SecretKey, c.GossipVerifyIncoming = key, false // a node at security.Accepting answers in plain
	d := &scoutDelegate{name: probeID.String(), meta: []byte{formatVersion}, routes: newRoutes(nil, WAN.timing())}
	unused := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1} // memberlist wants addresses, but only conn is used
	dials := &dialOnly{lent: lent{NodeAwareTransport: dialed{conn: conn}, at: unused}, ctx: ctx}
	h, seen, err := d.exchange(c, dials, unused.String(), slog.New(slog.DiscardHandler))
	if err != nil {
		return ProbeResult{}, d.routes.showError(err)
	}
	published := slices.ContainsFunc(h.vector, func(v version) bool { return v.node == h.node })
	result := ProbeResult{Node: h.node, Cluster: h.cluster, Published: published, Live: make(map[id.Node]netip.AddrPort), Named: make(map[id.Node]string)}
	for name, address := range seen.all {
		switch node, err := id.ParseNode(name); {
		case err != nil || node == probeID:
		case isAlias(address):
			result.Named[node] = d.routes.showAddress(address)
		default:
			result.Live[node] = address
		}
	}
	return result, nil
}

// dialed is a transport of one open connection. dialOnly overrides all other methods.
type dialed struct {
	memberlist.NodeAwareTransport
	conn net.Conn
}

func (t dialed) DialAddressTimeout(memberlist.Address, time.Duration) (net.Conn, error) {
	return t.conn, nil
}
