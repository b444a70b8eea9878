package roster

import (
	"slices"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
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

// Swaps has the data directories of each named machine that has changed its directory lately, and so may change back.
// The oldest directory comes first.
type Swaps map[machine][]gossip.Node

// Swaps returns the changes within replaceAfter. known are the nodes that gossip knows.
//
// It includes the records of replaced nodes, because gossip can forget a node before replaceAfter has passed.
// An outage without a recorded beginning counts from this process's start.
func (r *Roster) Swaps(known []gossip.Node, now time.Time, replaceAfter time.Duration) Swaps {
	nodes := r.Complete(known)
	for replaced, p := range r.records() {
		if p.Replaced {
			nodes = append(nodes, r.describe(replaced, p))
		}
	}
	recent := make(Swaps)
	for _, o := range nodes {
		hasRunLately := o.Alive || now.Sub(o.Since) < replaceAfter
		if m := machineOf(o); hasRunLately && isVoter(o) && m.name != "" {
			recent[m] = append(recent[m], o)
		}
	}
	for m, directories := range recent {
		slices.SortFunc(directories, func(a, b gossip.Node) int { return a.ID.Compare(b.ID) })
		oldest := directories[0]
		isRival := func(o gossip.Node) bool { return o.ID != oldest.ID && !WasStandIn(o, oldest, replaceAfter) }
		if !slices.ContainsFunc(directories, isRival) {
			delete(recent, m)
		}
	}
	return recent
}

// HasOther reports whether a machine other than that of node has changed its directory.
func (s Swaps) HasOther(node gossip.Node) bool {
	_, hasOwn := s[machineOf(node)]
	return len(s) > 1 || len(s) == 1 && !hasOwn
}

// Delays reports whether a group must wait before it replaces a succeeded node, because it could end up with two votes
// in directories that vanish. Among voters that all await their replacement, the lowest ID goes first, so that every
// leader picks the same one.
func (s Swaps) Delays(node gossip.Node, voters []id.Node) bool {
	if !s.HasOther(node) {
		return false
	}
	for _, directories := range s {
		for i, o := range directories {
			goesLater := i == 0 && !o.Alive && o.ID.Compare(node.ID) > 0
			if o.ID != node.ID && !goesLater && slices.Contains(voters, o.ID) {
				return true
			}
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
