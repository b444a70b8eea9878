package operator

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/internal/sys/oneport"
	"github.com/copycat-replication/copycat/internal/sys/vnet"
)

const (
	dialTime     = 2 * time.Second // a connection to another data center, with one lost packet
	probeTime    = 10 * time.Second
	probesAtOnce = 64
)

// PeerState says what a peer means for a recovery.
type PeerState int

// The states of a peer.
const (
	PeerEmpty        PeerState = iota + 1 // a member without replicas, or a node that waits to join
	PeerForeign                           // a member of another cluster
	PeerHolding                           // a member with replicas
	PeerUnidentified                      // it accepts connections, but the gossip exchange fails
	PeerUnreachable                       // a member considers it alive, but it accepts no connection from here
	// PeerHidden may run or not. The nodes reach it through the program's dialer, its name does not resolve here, or a
	// proxy accepts connections for it.
	PeerHidden
)

// Peer is a process at a gossip address of the cluster.
type Peer struct {
	Address string
	NodeID  string // empty if it is unidentified
	State   PeerState
	Cause   error // why it is hidden
}

// MayHoldReplicas reports whether the peer could be part of a quorum.
func (p Peer) MayHoldReplicas() bool { return p.State != PeerEmpty && p.State != PeerForeign }

// FindPeers probes the addresses that the directories remember, and then every node that a member
// there considers alive. Last it tries the data ports of the other voting nodes, which may have switched to a single
// port since the directories were written. keys are tried in turn, and nil stands for a cluster without a key.
func FindPeers(ctx context.Context, reports []Report, keys [][]byte) []Peer {
	var next []string
	named := make(map[string]bool)
	ownDialer := false
	members := make(map[string]bool)
	for _, r := range reports {
		next = append(next, r.Identity.Peers...)
		ownDialer = ownDialer || r.Identity.OwnDialer
		for _, name := range r.Identity.NamedPeers {
			named[name] = true
		}
		for _, g := range r.Groups {
			for _, m := range g.Members {
				members[m.NodeID] = true
			}
		}
	}
	var peers []Peer
	tried, answered := make(map[string]bool), make(map[string]bool)
	live := make(map[string]string) // address by node ID
	for triedDataPorts := false; len(next) > 0 || !triedDataPorts; {
		ask := func(ctx context.Context, p *probe, key []byte) { p.ask(ctx, named[p.asked], key) }
		if len(next) == 0 {
			next, triedDataPorts = dataPorts(reports, live), true
			ask = func(ctx context.Context, p *probe, key []byte) { p.askIfSinglePort(ctx, key) }
		}
		probes := probeAll(ctx, next, tried, keys, ask)
		next = nil
		for _, p := range probes {
			if isMember := p.Cluster.String() == reports[0].Identity.ClusterID; ownDialer && p.asked != "" && !isMember {
				p.hidden = errOwnDialer
			}
			if p.hidden != nil && !isOwnAddress(reports, p.asked) {
				peers = append(peers, Peer{Address: p.asked, State: PeerHidden, Cause: p.hidden})
			}
			if p.hidden != nil || p.address == "" || answered[p.address] {
				continue
			}
			answered[p.address] = true
			peer := Peer{Address: p.address, NodeID: p.Node.String(), State: PeerEmpty}
			switch {
			case p.err != nil:
				peer.NodeID, peer.State = "", PeerUnidentified
			case !p.Cluster.IsZero() && p.Cluster.String() != reports[0].Identity.ClusterID:
				peer.State, p.Live, p.Named = PeerForeign, nil, nil
			case p.Published || members[peer.NodeID]: // a node that is starting has not published yet
				peer.State = PeerHolding
			}
			peers = append(peers, peer)
			for node, address := range p.Live {
				live[node.String()] = address.String()
				next = append(next, address.String())
			}
			for node, name := range p.Named {
				live[node.String()], named[name] = name, true
				next = append(next, name)
			}
		}
	}
	for node, address := range live {
		found := answered[address] || slices.ContainsFunc(peers, func(p Peer) bool { return p.NodeID == node })
		if !found && !hasNode(reports, node) { // gossip may not have noticed yet that a survivor was stopped
			peers = append(peers, Peer{Address: address, NodeID: node, State: PeerUnreachable})
		}
	}
	slices.SortFunc(peers, func(a, b Peer) int { return cmp.Compare(a.Address, b.Address) })
	return peers
}

// dataPorts returns the transport addresses of the voting nodes that are neither live nor among the directories.
func dataPorts(reports []Report, live map[string]string) (addresses []string) {
	for _, r := range reports {
		for _, p := range r.Identity.Roster {
			_, isLive := live[p.NodeID]
			isAccountedFor := isLive || p.Gone || hasNode(reports, p.NodeID)
			if !isAccountedFor && p.Address != "" {
				addresses = append(addresses, p.Address)
			}
		}
	}
	return addresses
}

var errOwnDialer = errors.New("the program dials it with its own Dial, which this command cannot use")

// isOwnAddress reports whether the node of one of the directories was last at an address.
func isOwnAddress(reports []Report, address string) bool {
	return slices.ContainsFunc(reports, func(r Report) bool { return slices.Index(r.Identity.Addresses, address) == 0 })
}

func hasNode(reports []Report, node string) bool {
	return slices.ContainsFunc(reports, func(r Report) bool { return r.Identity.NodeID == node })
}

type probe struct {
	gossip.ProbeResult
	asked   string
	address string // resolved, unless it is a named node's; empty if there was no connection
	err     error
	hidden  error // see PeerHidden
}

// probeAll probes the addresses that are not in tried, and adds them to it.
func probeAll(ctx context.Context, addresses []string, tried map[string]bool, keys [][]byte, ask func(context.Context, *probe, []byte)) []probe {
	probes := make([]probe, len(addresses))
	var calls errgroup.Group
	calls.SetLimit(probesAtOnce)
	for i, address := range addresses {
		if tried[address] {
			continue
		}
		tried[address] = true
		calls.Go(func() error {
			for _, key := range keys {
				ctx, cancel := context.WithTimeout(ctx, probeTime)
				p := probe{asked: address}
				ask(ctx, &p, key)
				cancel()
				isIdentified := p.address != "" && p.err == nil && p.hidden == nil
				if isIdentified || probes[i].asked == "" { // a later failure must not hide that something has answered
					probes[i] = p
				}
				if isIdentified || p.address == "" {
					break
				}
			}
			return nil
		})
	}
	_ = calls.Wait() // errors are in probes
	return probes
}

func dial(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	return vnet.OS{}.Dial(ctx, address)
}

// ask probes a gossip address.
func (p *probe) ask(ctx context.Context, isNamed bool, key []byte) {
	if isNamed {
		p.askByName(ctx, key)
	} else if conn, err := dial(ctx, p.asked); err == nil {
		p.address = conn.RemoteAddr().String()
		p.ProbeResult, p.err = gossip.Probe(ctx, conn, key)
	}
}

// askIfSinglePort probes a data port. Only a single port answers gossip's TLS, and anything else there is no peer.
func (p *probe) askIfSinglePort(ctx context.Context, key []byte) {
	host, _, _ := net.SplitHostPort(p.asked)
	conn, err := dial(ctx, p.asked)
	if err == nil {
		conn, err = oneport.Route(ctx, conn, host)
	}
	if err == nil {
		p.address = p.asked
		p.ProbeResult, p.err = gossip.Probe(ctx, conn, key)
	}
}

// askByName probes a named node: inside TLS, which an ingress needs and every single port answers, or else without.
func (p *probe) askByName(ctx context.Context, key []byte) {
	host, _, _ := net.SplitHostPort(p.asked)
	conn, err := dial(ctx, p.asked)
	if err != nil {
		if _, unresolved := errors.AsType[*net.DNSError](err); unresolved {
			p.hidden = errors.New("its name does not resolve here")
		}
		return
	}
	p.address = p.asked
	if conn, err = oneport.Route(ctx, conn, host); err == nil {
		p.ProbeResult, p.err = gossip.Probe(ctx, conn, key)
		return
	}
	if conn, err = dial(ctx, p.asked); err == nil {
		p.ProbeResult, err = gossip.Probe(ctx, conn, key)
	}
	if err != nil || p.Named[p.Node] != p.asked { // an ingress may pass a plain connection to any node
		p.hidden = errors.New("a proxy accepts connections, but no node answers behind it")
	}
}
