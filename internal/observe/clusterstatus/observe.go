package clusterstatus

import (
	"cmp"
	"slices"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// An api.Event says how one node's view has changed. These kinds tell apart what has happened in the cluster.
const (
	leaderElected   = "leader elected" // the former leader is unknown, or there was none
	leaderReelected = "leader re-elected"
	replicaRebuilt  = "replica rebuilt" // on its own node
	nodeLeft        = "node left"
	nodeIsBack      = "node reachable again"
)

// Begin tells the history which node it belongs to. It precedes Observe.
func (h *History) Begin(self id.Node) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.self, h.began, h.leaders = self, time.Now(), make(map[id.Structure]id.Node)
}

// FollowReplicas learns the leaders that a restarted node finds without an event, and forgets those of removed replicas.
// It costs nothing while it knows as many leaders as there are groups.
func (h *History) FollowReplicas(groups []*api.GroupStatus) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.leaders) == len(groups) {
		return
	}
	known := h.leaders
	h.leaders = make(map[id.Structure]id.Node, len(groups))
	for _, g := range groups {
		if leader := cmp.Or(known[g.Group.Structure], g.LeaderNode); !leader.IsZero() {
			h.leaders[g.Group.Structure] = leader
		}
	}
}

// Observe records an event, unless only this node's knowledge has changed. name and hasLeft are those of e.Node.
func (h *History) Observe(e api.Event, name string, hasLeft bool) {
	kept := Event{At: e.At, Kind: e.Kind.String(), NodeName: name}
	if !e.Node.IsZero() {
		kept.Node = e.Node.String()
	}
	if s := e.Group.Structure; s == catalog.ID {
		kept.Structure = "catalog"
	} else if !s.IsZero() {
		kept.Structure = s.String()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case e.Kind == api.EventLeaderChanged:
		kept.Kind = h.noteLeaderLocked(e)
	case e.Kind == api.EventNodeJoined:
		kept.Kind = h.arrivalLocked(e.Node)
	case e.Kind == api.EventNodeDown && hasLeft:
		kept.Kind = nodeLeft
	case e.Kind == api.EventReplicaReplaced && e.ByNode == e.Node:
		kept.Kind = replicaRebuilt
	case !e.ByNode.IsZero():
		kept.ByNode = e.ByNode.String()
	}
	if kept.Kind == nodeIsBack || kept.Kind == api.EventNodeDown.String() {
		kept.SeenBy = h.self.String()
	}
	if kept.Kind != "" {
		h.addLocked(kept)
	}
}

// noteLeaderLocked returns the kind for a replica's new leader, or "". A follower that finds the same leader again may
// only have been cut off, so the leader's own node reports that election.
func (h *History) noteLeaderLocked(e api.Event) string {
	former := h.leaders[e.Group.Structure]
	h.leaders[e.Group.Structure] = e.Node
	switch {
	case e.Joined:
		return ""
	case !former.IsZero() && former != e.Node:
		return e.Kind.String()
	case e.Node != h.self:
		return ""
	case former.IsZero():
		return leaderElected
	}
	return leaderReelected
}

// arrivalLocked returns the kind for a node that gossip reports as alive, or "" for an older node that this one
// sees for the first time. A node's ID has the time of its first start.
func (h *History) arrivalLocked(node id.Node) string {
	text, recallsSince := node.String(), h.began
	if h.added > maxEvents {
		recallsSince = h.ring[h.added%maxEvents].At
	}
	wasAway := func(e Event) bool {
		return e.Node == text && (e.Kind == nodeLeft || e.Kind == api.EventNodeDown.String())
	}
	switch {
	case slices.ContainsFunc(h.ring[:], wasAway):
		return nodeIsBack
	case ulid.Time(ulid.ULID(node).Time()).After(recallsSince):
		return api.EventNodeJoined.String()
	}
	return ""
}
