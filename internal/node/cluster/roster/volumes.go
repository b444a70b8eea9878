package roster

import (
	"slices"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
)

// machine is what the data directories of one machine or pod have in common. Each directory is a node of its own.
type machine struct{ name, address string }

func machineOf(o gossip.Node) machine { return machine{o.Name, o.Transport} }

// SharesMachine reports whether two different nodes have the same name and address.
func SharesMachine(a, b gossip.Node) bool {
	return a.ID != b.ID && a.Transport != "" && machineOf(a) == machineOf(b)
}

// WasStandIn reports whether a node that is down has run for less than replaceAfter in the place of an older one,
// which is back. That is what remains of a volume that was mounted late.
func WasStandIn(down, returned gossip.Node, replaceAfter time.Duration) bool {
	hasGivenWay := !down.Alive && returned.Alive && SharesMachine(down, returned)
	return hasGivenWay && returned.ID.Compare(down.ID) < 0 && down.Since.Sub(createdAt(down.ID)) < replaceAfter
}

// HasOtherSwap reports whether a named machine, other than that of node, has changed its data directory within
// replaceAfter, and so may change back. known are the nodes that gossip knows.
//
// It includes the records of replaced nodes, because gossip can forget a node before replaceAfter has passed.
// An outage without a recorded beginning counts from this process's start.
func (r *Roster) HasOtherSwap(node gossip.Node, known []gossip.Node, now time.Time, replaceAfter time.Duration) bool {
	nodes := r.Complete(known)
	for replaced, p := range r.records() {
		if p.Replaced {
			nodes = append(nodes, r.describe(replaced, p))
		}
	}
	recent := make(map[machine][]gossip.Node)
	for _, o := range nodes {
		hasRunLately := o.Alive || now.Sub(o.Since) < replaceAfter
		if m := machineOf(o); hasRunLately && isVoter(o) && m.name != "" && m != machineOf(node) {
			recent[m] = append(recent[m], o)
		}
	}
	for _, directories := range recent {
		oldest := slices.MinFunc(directories, func(a, b gossip.Node) int { return a.ID.Compare(b.ID) })
		isRival := func(o gossip.Node) bool { return o.ID != oldest.ID && !WasStandIn(o, oldest, replaceAfter) }
		if slices.ContainsFunc(directories, isRival) {
			return true
		}
	}
	return false
}

// hasNewRunOn reports whether another node has started on the machine of self, and the stored list lacks that start.
func (all records) hasNewRunOn(self gossip.Node, stored []datadir.Peer) bool {
	for node, p := range all {
		hasRunHere := SharesMachine(self, gossip.Node{ID: node, Name: p.Name, Transport: p.Address})
		isKnown := func(old datadir.Peer) bool { return old.NodeID == p.NodeID && old.Incarnation >= p.Incarnation }
		if hasRunHere && !slices.ContainsFunc(stored, isKnown) {
			return true
		}
	}
	return false
}

// noteStandIn sets Identity.TakingOver if another directory has run in this one's place, because that one may have
// been given its votes. It runs before the records are stored, so that a crash in between only repeats it.
func (s *Service) noteStandIn(all records) {
	self, _ := s.Gossip.Node(s.Roster.self)
	stored := s.Roster.dir.Identity()
	if self.NonVoting || stored.TakingOver || !all.hasNewRunOn(self, stored.Roster) {
		return
	}
	if err := s.Roster.dir.Change(func(i *datadir.Identity) { i.TakingOver = true }); err != nil {
		s.Log.Debug("the takeover is not stored", "error", err) // a condition reports the disk
	}
}
