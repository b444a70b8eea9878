package gossip

import (
	"cmp"
	"hash/maphash"
	"math/bits"
	"net/netip"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/id"
)

// hop is a node to which an envelope can be sent.
type hop struct {
	node    id.Node
	address netip.AddrPort
}

// fleet is what a node with a single port knows about routing envelopes (forward.go). It is immutable.
// A pod here is a live NonVoting member that has a single port and understands envelopes.
type fleet struct {
	self    id.Node
	isPod   bool
	voters  []hop // that can forward, the preferred one first
	ring    []hop // the other pods by ID, beginning after self
	rank    map[id.Node]int
	podAt   map[netip.AddrPort]id.Node
	otherAt map[netip.AddrPort]bool // the live members that are no pods
}

func newFleet(self id.Node, own identity, live map[id.Node]member, salt maphash.Seed) *fleet {
	f := &fleet{
		self: self, isPod: own.nonVoting,
		rank: make(map[id.Node]int), podAt: make(map[netip.AddrPort]id.Node), otherAt: make(map[netip.AddrPort]bool),
	}
	for node, m := range live {
		takesEnvelopes := m.identity.transportPort == int(m.address.Port())
		if takesEnvelopes && m.identity.nonVoting {
			f.ring, f.podAt[m.address] = append(f.ring, hop{node, m.address}), node
			continue
		}
		f.otherAt[m.address] = true
		if takesEnvelopes {
			f.voters = append(f.voters, hop{node, m.address})
		}
	}
	// The salt spreads the pods over the voting nodes of their site.
	preference := func(h hop) uint64 {
		draw := maphash.Bytes(salt, h.node[:]) >> 1
		if strings.EqualFold(live[h.node].identity.dataCenter, own.dataCenter) {
			return draw
		}
		return 1<<63 | draw
	}
	slices.SortFunc(f.voters, func(a, b hop) int { return cmp.Compare(preference(a), preference(b)) })
	slices.SortFunc(f.ring, func(a, b hop) int { return a.node.Compare(b.node) })
	before, _ := slices.BinarySearchFunc(f.ring, self, func(h hop, node id.Node) int { return h.node.Compare(node) })
	f.ring = slices.Concat(f.ring[before:], f.ring[:before])
	for i, h := range f.ring {
		f.rank[h.node] = i
	}
	return f
}

// next returns the node that takes an envelope for a pod, and the kind of stream that leads there.
//
// A voting node reaches the pod itself. A pod uses a voting node. Without one, it uses the farthest pod of the ring
// that lies 1, 2, 4, … places ahead and not beyond the receiver, as Chord does. So it keeps a stream to log2(pods) of them.
func (f *fleet) next(to id.Node, avoids func(voter id.Node) bool) (_ hop, _ streamKind, found bool) {
	rank, known := f.rank[to]
	voter := slices.IndexFunc(f.voters, func(h hop) bool { return !avoids(h.node) })
	switch {
	case f.isPod && voter >= 0:
		return f.voters[voter], lastingStream, true
	case !known:
		return hop{}, 0, false
	case !f.isPod:
		return f.ring[rank], lastingStream, true
	}
	places := 1 << (bits.Len(uint(rank+1)) - 1)
	return f.ring[places-1], ringStream, true
}
