package sim

import (
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// gossipModel is one of the simulator's two models of gossip.
type gossipModel interface {
	Nodes() []api.Node
	Publish([]api.Hosted)
	// advertised returns the replicas of another node as far as this one knows them, and nil if it counts as dead.
	advertised(*node) []api.Hosted
}

// fullDirectory makes a model of gossip an api.Directory and a catalog.Directory.
type fullDirectory struct {
	gossipModel
	n *node
}

// Silent implements api.Directory.
func (d fullDirectory) Silent(peer id.Node) bool {
	o := d.n.s.byID[peer]
	return o == nil || !o.up || o.paused || d.n.s.net.cut[[2]int{d.n.number, o.number}]
}

// Hears implements api.Directory.
func (d fullDirectory) Hears(peer id.Node) bool { return !d.Silent(peer) }

// Delays implements api.Directory. Packet loss affects all links alike.
func (d fullDirectory) Delays(peer id.Node) bool {
	return peer != d.n.id && d.n.s.net.loss >= degradingLoss
}

// degradingLoss is the share of lost messages from which a link counts as degraded.
const degradingLoss = 0.1

// Degraded implements api.Directory.
func (d fullDirectory) Degraded() (nodes []id.Node) {
	for _, o := range d.n.s.nodes {
		if d.Delays(o.id) {
			nodes = append(nodes, o.id)
		}
	}
	return nodes
}

// DownVoters implements api.Directory.
func (d fullDirectory) DownVoters(in func(dataCenter string) bool) (down []id.Node) {
	for _, o := range d.n.s.nodes {
		if mayReturn := !o.up && !o.gone; mayReturn && in(o.dc) {
			down = append(down, o.id)
		}
	}
	return down
}

// VotingDataCenters implements api.Directory.
func (d fullDirectory) VotingDataCenters() (names []string) {
	for _, o := range d.n.s.nodes {
		if !o.gone && !slices.Contains(names, o.dc) {
			names = append(names, o.dc)
		}
	}
	return names
}

// SkipsReplaceAfter implements api.Directory. A simulated node has no address that another could take.
func (fullDirectory) SkipsReplaceAfter(id.Node, []id.Node) bool { return false }

// Successor implements api.Directory. It finds none, for the same reason.
func (fullDirectory) Successor(id.Node) (id.Node, bool) { return id.Node{}, false }

// PublishChanges implements api.Directory.
func (d fullDirectory) PublishChanges(hosted []api.Hosted, gone []id.Group) {
	unchanged := slices.DeleteFunc(slices.Clone(d.n.hosted), func(old api.Hosted) bool {
		return slices.Contains(gone, old.Group) || slices.ContainsFunc(hosted, func(h api.Hosted) bool { return h.Group == old.Group })
	})
	d.n.hosted = append(unchanged, hosted...) // the order has no effect on a run
	d.Publish(d.n.hosted)
}

// Incarnations implements catalog.Directory.
func (d fullDirectory) Incarnations(s id.Structure) map[id.Node]id.Incarnation {
	newest := make(map[id.Node]id.Incarnation)
	for _, o := range d.n.s.nodes {
		for _, h := range d.advertised(o) {
			if h.Group.Structure == s && newest[o.id].Less(h.Group.Incarnation) {
				newest[o.id] = h.Group.Incarnation
			}
		}
	}
	return newest
}

// Rebuilt implements catalog.Directory.
func (d fullDirectory) Rebuilt() map[id.Structure]id.Incarnation {
	rebuilt := make(map[id.Structure]id.Incarnation)
	for _, o := range d.n.s.nodes {
		for _, h := range d.advertised(o) {
			if h.Group.Incarnation.Recovery == 0 {
				continue
			}
			for _, incarnation := range d.Incarnations(h.Group.Structure) {
				if rebuilt[h.Group.Structure].Less(incarnation) {
					rebuilt[h.Group.Structure] = incarnation
				}
			}
		}
	}
	return rebuilt
}

// Timeline implements catalog.Directory. The simulator promotes no site.
func (fullDirectory) Timeline() (number uint32, settled bool) { return 0, true }

// Holders implements api.Directory.
func (d fullDirectory) Holders(s id.Structure) (holders []id.Node) {
	for _, o := range d.n.s.nodes {
		if slices.ContainsFunc(d.advertised(o), func(h api.Hosted) bool { return h.Group.Structure == s }) {
			holders = append(holders, o.id)
		}
	}
	return holders
}
