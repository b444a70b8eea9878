package catalog

import (
	"crypto/sha256"
	"maps"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// Deferral lets a structure start with three voters while only two nodes answer, or are near.
// See "Deferred voters" in the package comment.
type Deferral interface {
	// Voters lists, best first, the nodes that may get a deferred voter, including those that are down.
	Voters(api.Options) []id.Node
	// Claim durably records that this node creates its deferred voters of these
	// Incarnation.Birth numbers. It returns those that it has never returned before, in any process.
	Claim(births []uint64) ([]uint64, error)
}

// deferredReplica is the first member that can be deferred.
const deferredReplica id.Replica = 3

// deferFarthest makes the member across the longest WAN link the deferred one, unless it is needed for a majority
// or is to lead. The creation then waits only for the two nearer nodes.
func (b *birth) deferFarthest(members map[id.Replica]id.Node) (_ map[id.Replica]id.Node, deferred bool) {
	cfg := b.s.cfg
	if len(members) != 3 || cfg.Deferral == nil {
		return members, false
	}
	near, far := members[2], members[deferredReplica]
	if cfg.distance(near) > cfg.distance(far) {
		near, far = far, near
	}
	if cfg.distance(far) <= cfg.distance(members[1]) {
		return members, false
	}
	return map[id.Replica]id.Node{1: members[1], 2: near, deferredReplica: far}, true
}

// deferredMembers returns three first members if exactly two nodes answer and a third is known, else nil.
func (b *birth) deferredMembers(nodes []id.Node) map[id.Replica]id.Node {
	if b.s.cfg.Deferral == nil || b.options.WithDefaults().Voters < 3 || len(nodes) != 2 {
		return nil
	}
	for _, third := range b.s.cfg.Deferral.Voters(b.options) {
		if !slices.Contains(nodes, third) {
			return map[id.Replica]id.Node{1: nodes[0], 2: nodes[1], deferredReplica: third}
		}
	}
	return nil
}

// seal returns the token of a genesis with its second half replaced by a hash of everything else.
// A sealed token marks a creation with a deferred voter. It also proves that a record still has the
// initial options, which every replica must start from.
func seal(g api.Genesis) (api.Token, error) {
	half := g.Token[len(g.Token)/2:]
	clear(half)
	g.Options, g.Succession = g.Options.WithDefaults(), nil // the tokens of stored records do not cover it
	g.Options.VoterDataCenters = nil                        // they drop it from a record, and the log repeats it
	data, err := encodeGenesis(g).Marshal()
	sum := sha256.Sum256(data)
	copy(half, sum[:])
	return g.Token, err
}

func isSealed(g api.Genesis) bool {
	token, err := seal(g)
	return err == nil && token == g.Token
}

// preparedMembers are the first members that the creator prepares and starts: all but a deferred one.
func preparedMembers(g api.Genesis) map[id.Replica]id.Node {
	members := maps.Clone(g.Members)
	if isSealed(g) {
		delete(members, deferredReplica)
	}
	return members
}

// defersTo reports whether a genesis has a deferred voter on a node.
func defersTo(g api.Genesis, node id.Node) bool {
	return g.Members[deferredReplica] == node && isSealed(g)
}

// DefersTo reports whether the structure's creation has left a first voter for a node to create.
func (r Record) DefersTo(node id.Node) bool {
	genesis, settled := r.deferredGenesis(r.Group(), r.Incarnation.Birth, node)
	return settled && defersTo(genesis, node)
}

// deferredGenesis returns the genesis of a group that has a deferred voter on a node, and zero for any other group.
// The record is from a catalog at index. It settles nothing if that is behind, or if the options may have changed.
func (r Record) deferredGenesis(g id.Group, index uint64, node id.Node) (_ api.Genesis, settled bool) {
	if !r.Lives() || r.Group() != g || r.Members[deferredReplica] != node || r.Hint != nil && r.Hint[deferredReplica] != node {
		return api.Genesis{}, index >= g.Incarnation.Birth
	}
	genesis := api.Genesis{Group: g, Members: r.Members, Options: r.Options, Token: r.Token, Succession: r.succession(r.Incarnation.Birth)}
	return genesis, r.Hint == nil || isSealed(genesis)
}
