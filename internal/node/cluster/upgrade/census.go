package upgrade

import (
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
)

// census is what one node knows of the others during an open upgrade.
type census struct {
	peers   []gossip.Node // with those that are down, and without those that have left or were removed
	older   []id.Node     // by their last known level
	unknown []id.Node     // they are down, and this node has not seen their level
	alone   bool          // the node has not found its cluster since it started, so the lists prove nothing
}

// takeCensus sorts the known nodes and the voters of this node's groups by their level.
func takeCensus(level uint32, peers []gossip.Node, voters map[id.Node]bool) census {
	c := census{peers: peers}
	for _, o := range peers {
		delete(voters, o.ID)
		switch {
		case o.Version == 0:
			c.unknown = append(c.unknown, o.ID)
		case o.Version-1 < level:
			c.older = append(c.older, o.ID)
		}
	}
	c.unknown = slices.AppendSeq(c.unknown, maps.Keys(voters))
	slices.SortFunc(c.unknown, id.Node.Compare)
	return c
}

func (c census) isClear() bool { return len(c.older)+len(c.unknown) == 0 && !c.alone }

// doubters are the live nodes whose own census is not clear. They may remember a node that this one has never met.
func (c census) doubters() []id.Node {
	return c.where(func(o gossip.Node, s statement) bool { return o.Alive && s.stage == blocked })
}

// dissenters are the voting nodes that do not confirm the end of the week. One that is down may have been told to hold.
func (c census) dissenters(r datadir.Upgrade) []id.Node {
	return c.where(func(o gossip.Node, s statement) bool {
		return !o.NonVoting && (!o.Alive || s.stage != due || s.hold != r.Hold || s.since != r.Since)
	})
}

func (c census) where(is func(gossip.Node, statement) bool) (nodes []id.Node) {
	for _, o := range c.peers {
		if s, _ := statementOf(o); is(o, s) {
			nodes = append(nodes, o.ID)
		}
	}
	return nodes
}

// advance runs the clock of an open upgrade, and finalizes it once all voting nodes agree that the week is over.
func advance(r datadir.Upgrade, c census, now time.Time) (datadir.Upgrade, stage) {
	// A node of unknown level does not restart the week: after a restart, every peer is unknown for a moment.
	r.Waiting = r.Waiting || len(c.older) > 0
	if !c.isClear() {
		return r, blocked
	}
	if r.Waiting || r.Since == 0 {
		r.Waiting, r.Since = false, max(r.Since, uint32(now.Unix()))
	}
	if isHeld(r) || now.Before(weekEnd(r)) {
		return r, watching
	}
	if len(c.dissenters(r))+len(c.doubters()) > 0 {
		return r, due
	}
	return raise(r, r.Level, ByTime), watching
}
