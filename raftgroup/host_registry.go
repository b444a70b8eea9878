package raftgroup

import (
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// Which replicas a host has: by group, by structure, by birth, and in order.

// registry lists the replicas of a host. The host's mu guards it.
type registry struct {
	host *Host

	groups           map[id.Group]*replica.Replica     // started replicas
	current          map[id.Structure]*replica.Replica // the newest started incarnation
	prepared         map[api.Token]PreparedReplica     // replicas of births that are not decided
	early            map[id.Structure]earlyMessage     // for prepared replicas: see holdEarly
	creating         map[api.Token]id.Structure        // of replicas that are being made, by their births
	ordered          []*replica.Replica                // all of the above, oldest first, and see dropped; what stands in it is never changed in place
	dropped          bool                              // some of ordered are not here any more: see replicasLocked
	hasDuplicates    bool                              // there were two started replicas of one group: see duplicateLocked
	byToken          map[api.Token]*replica.Replica    // the same by their births: of several, the newest
	superseded       []id.Group                        // of replicas that were superseded: not used any more
	quarantined      []api.Quarantine                  // replicas that contradict their groups: likewise
	unpublished      map[id.Group]bool                 // groups whose replicas have changed since they were published
	unpublishedTicks int64                             // ticks since then
	listed           map[*replica.Replica]bool         // those of ordered that were not dropped
}

func newRegistry(h *Host) registry {
	return registry{
		host:     h,
		groups:   make(map[id.Group]*replica.Replica),
		current:  make(map[id.Structure]*replica.Replica),
		prepared: make(map[api.Token]PreparedReplica),
		creating: make(map[api.Token]id.Structure),
		byToken:  make(map[api.Token]*replica.Replica),
		listed:   make(map[*replica.Replica]bool),
	}
}

// Register makes a group known to the host, and attaches the subscriptions
// that waited for it. Of two replicas of one group, the one that was made last
// counts: see duplicateLocked.
func (reg *registry) Register(g *replica.Replica) {
	h := reg.host
	h.mu.Lock()
	defer h.mu.Unlock()
	if !reg.listed[g] {
		// Others walk the slice without the lock, and never look behind its end.
		reg.listed[g], reg.ordered = true, append(reg.ordered, g)
		h.rt.News.Add(1)
	}
	reg.byToken[g.Genesis().Token] = g
	if g.IsPrepared() {
		reg.prepared[g.Genesis().Token] = PreparedReplica{Genesis: *g.Genesis(), group: g}
		return
	}
	if reg.prepared[g.Genesis().Token].group == g {
		delete(reg.prepared, g.Genesis().Token)
	}
	h.rt.StartTicking(g)
	cur := reg.groups[g.Key()]
	reg.hasDuplicates = reg.hasDuplicates || cur != nil && cur != g
	if cur == nil || cur.ID() <= g.ID() {
		reg.groups[g.Key()] = g
	}
	if cur := reg.current[g.Key().Structure]; cur == nil || cur.Key().Incarnation.Less(g.Key().Incarnation) || cur.Key() == g.Key() {
		reg.current[g.Key().Structure] = reg.groups[g.Key()]
	}
	h.subscribers.takeWaitingLocked(g.Key().Structure, func(s *replica.Session) bool { return g.Post(replica.Attach{Session: s}) })
	lazymap.Put(&reg.unpublished, g.Key(), true)
}

// Drop takes a group off the host's lists.
func (reg *registry) Drop(g *replica.Replica) {
	h := reg.host
	h.mu.Lock()
	defer h.mu.Unlock()
	reg.dropped = true
	h.rt.News.Add(1)
	if delete(reg.listed, g); reg.byToken[g.Genesis().Token] == g {
		delete(reg.byToken, g.Genesis().Token)
	}
	if reg.prepared[g.Genesis().Token].group == g {
		delete(reg.prepared, g.Genesis().Token)
		delete(reg.early, g.Genesis().Group.Structure)
	}
	other := reg.duplicateLocked(g)
	if reg.groups[g.Key()] == g {
		if delete(reg.groups, g.Key()); other != nil {
			reg.groups[g.Key()] = other
		}
	}
	if reg.current[g.Key().Structure] == g {
		if delete(reg.current, g.Key().Structure); other != nil && !other.Status().Deleted {
			reg.current[g.Key().Structure] = other
		}
	}
	lazymap.Put(&reg.unpublished, g.Key(), true)
}

// duplicateLocked finds another started replica of a group, the one that was made
// last. There is one only if the log of a replica could not be removed, the node
// got another one, and has started again since: both are found. The group has
// removed one of them, and that one goes when it asks for its standing.
func (reg *registry) duplicateLocked(g *replica.Replica) (other *replica.Replica) {
	if !reg.hasDuplicates {
		return nil
	}
	for _, o := range reg.replicasLocked() {
		if o != g && o.Key() == g.Key() && reg.prepared[o.Genesis().Token].group != o && (other == nil || other.ID() < o.ID()) {
			other = o
		}
	}
	return other
}

// runsAgain finds the replica that uses the log of one that was retired: the same
// one, which has started again since. Nil: there is none. A replica that was rebuilt or unparked is not the same one:
// a late notice of the old one's removal must not erase the new one.
func (reg *registry) runsAgain(g *replica.Replica) *replica.Replica {
	reg.host.mu.Lock()
	defer reg.host.mu.Unlock()
	for _, o := range reg.replicasLocked() {
		isSame := o.Key() == g.Key() && o.ID() == g.ID() && o.LocalID() == g.LocalID()
		if isSame && o != g {
			return o
		}
	}
	return nil
}

// replicasLocked lists the replicas that are here, oldest first. It may be walked
// without the lock. Those that were dropped since the last time are taken out here,
// so that as many can go together as a node has.
func (reg *registry) replicasLocked() []*replica.Replica {
	if reg.dropped {
		reg.dropped = false
		reg.ordered = slices.DeleteFunc(slices.Clone(reg.ordered), func(o *replica.Replica) bool { return !reg.listed[o] })
	}
	return reg.ordered
}

// replicas is replicasLocked for who has not the lock.
func (reg *registry) replicas() []*replica.Replica {
	reg.host.mu.Lock()
	defer reg.host.mu.Unlock()
	return reg.replicasLocked()
}

func replicaFor(members map[id.Replica]id.Node, node id.Node) (id.Replica, bool) {
	for r, n := range members {
		if n == node {
			return r, true
		}
	}
	return 0, false
}

// publishShare is how many replicas are published in a tick, on average. While thousands are
// made, the list changes all the time. With ten thousand the directory is told once a second then, and at once in quieter times.
const publishShare = 1000

// HostedChanged has the directory told with the next tick.
func (reg *registry) HostedChanged(key id.Group) {
	reg.host.mu.Lock()
	lazymap.Put(&reg.unpublished, key, true)
	reg.host.mu.Unlock()
}

// publish tells the directory that the replicas of some groups have changed.
func (reg *registry) publish(changed map[id.Group]bool) {
	var hosted []api.Hosted
	var gone []id.Group
	for key := range changed {
		if h, ok := asHosted(key, reg.replica(key)); ok {
			hosted = append(hosted, h)
		} else {
			gone = append(gone, key)
		}
	}
	reg.host.env.Directory.PublishChanges(hosted, gone)
}

// asHosted describes a replica to the directory, unless it is nil, stopped or deleted.
func asHosted(key id.Group, g *replica.Replica) (api.Hosted, bool) {
	if g == nil {
		return api.Hosted{}, false
	}
	st := g.SharedStatus()
	return api.Hosted{Group: key, Replica: g.ID(), Voter: st.Voter, Leader: st.IsLeader}, !st.Failed && !st.Deleted
}

// replica returns the replica of exactly this incarnation of a group.
func (reg *registry) replica(key id.Group) *replica.Replica {
	reg.host.mu.Lock()
	defer reg.host.mu.Unlock()
	return reg.groups[key]
}

// Has reports whether a replica is still one of this host's.
func (reg *registry) Has(g *replica.Replica) bool {
	reg.host.mu.Lock()
	defer reg.host.mu.Unlock()
	return reg.groups[g.Key()] == g
}

// currentOf returns this node's started replica of a structure.
func (reg *registry) currentOf(s id.Structure) (*replica.Replica, bool) {
	reg.host.mu.Lock()
	defer reg.host.mu.Unlock()
	g, ok := reg.current[s]
	return g, ok
}

// groupOrWhy is Group for another node that asks: an error tells it whether the structure
// was deleted, or is just not here.
func (reg *registry) groupOrWhy(s id.Structure) (*replica.Replica, error) {
	g, ok := reg.currentOf(s)
	switch {
	case ok:
		return g, nil
	case reg.hasEnded(s):
		return nil, fmt.Errorf("structure %s: %w: %w", s, wire.ErrGone, api.ErrDeleted)
	}
	return nil, fmt.Errorf("structure %s: %w", s, api.ErrUnknownGroup)
}

// find returns the newest replica here of the life that began with a birth,
// also if it has ended.
func (reg *registry) find(s id.Structure, birth uint64) (*replica.Replica, bool) {
	reg.host.mu.Lock()
	defer reg.host.mu.Unlock()
	if g := reg.current[s]; g != nil && g.Key().Incarnation.Birth == birth {
		return g, true
	}
	var found *replica.Replica
	for key, g := range reg.groups {
		if key.Structure == s && key.Incarnation.Birth == birth && (found == nil || found.Key().Incarnation.Less(key.Incarnation)) {
			found = g
		}
	}
	return found, found != nil
}
