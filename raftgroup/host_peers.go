package raftgroup

import (
	"errors"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
)

// HandleMessage takes one message from the network. It never blocks.
func (h *Host) HandleMessage(from id.Node, m api.Message) {
	if m.Group == (id.Group{}) {
		h.rt.Silence.Heard(from)
		if err := (pinger{h}).handleNode(from, m.Payload); err != nil && !errors.Is(err, api.ErrBusy) {
			h.env.WarnPeer(h.env.Logger, from, "message refused", "error", err)
		}
		return
	}
	h.rt.Silence.HeardGroup(from)
	g := h.registry.replica(m.Group)
	if g == nil {
		g = h.registry.holdEarly(from, m)
	}
	if g == nil {
		if h.env.Unhosted != nil {
			h.env.Unhosted(m.Group)
		}
		return // a replica that is not here, or not any more: raft's senders live with loss
	}
	if err := g.Receive(from, m); err != nil && !errors.Is(err, api.ErrBusy) {
		h.env.WarnPeer(g.Logger(), from, "message refused", "error", err)
	}
}

// PeerUp hears that a node is connected, perhaps as a new process: what it was
// doing for us before is void.
func (h *Host) PeerUp(node id.Node, incarnation uint64) {
	h.rt.Watch.Heard(node, incarnation)
	h.rt.Watch.Contacted(node)
	h.rt.Refusals.Heard(node)
	h.rt.Disconnections.Remove(node)
	h.rt.Exits.Connected(node)
	h.rt.Restarts.Connected(node, incarnation, h.env.Clock.Now())
	h.rt.CheckOwner(node)
	for _, g := range h.registry.replicas() {
		if st := g.SharedStatus(); !st.Quiet && concerns(st, node) {
			g.Post(replica.PeerUp{Node: node})
		}
	}
}

// PeerDown hears that the connection with a node broke: what was sent on it
// may be lost. Leaders there get their proposals again, followers there are
// probed instead of streamed to.
func (h *Host) PeerDown(node id.Node) {
	h.rt.Watch.Suspect(node)
	h.rt.Disconnections.Add(node)
	groups := h.registry.replicas()
	peers, votes := pinger{h}.electionPeers(node)
	for _, g := range groups {
		st := g.SharedStatus()
		if !st.Quiet && concerns(st, node) { // of those that rest nothing was on its way
			g.Post(replica.PeerDown{Node: node})
		}
	}
	if votes && h.rt.Refusals.Broke(node) {
		pinger{h}.probe(node)
		pinger{h}.connect(peers)
	}
}

// concerns reports whether a group may have a member on a node. Each dial that fails is news of one: with
// dozens of nodes down, to step all groups for each would fill a processor.
func concerns(st *api.GroupStatus, node id.Node) bool {
	for _, members := range [...]map[id.Replica]id.Node{st.Voters, st.Learners} {
		for _, n := range members {
			if n == node {
				return true
			}
		}
	}
	return st.Joint
}

// PeerRefused hears that a connection with a node was refused: nobody listens at
// its address, so that its process has most likely ended. It comes beside
// PeerDown, and may be wrong.
func (h *Host) PeerRefused(node id.Node) {
	h.rt.Refusals.Refused(node, h.env.Clock.Now())
	h.rt.CheckOwner(node)
	h.tellSuspected(node)
}

// tellSuspected has active followers check whether their leader is on a suspected node.
func (h *Host) tellSuspected(node id.Node) {
	for _, g := range h.registry.replicas() {
		switch st := g.SharedStatus(); {
		case !st.Quiet && !st.IsLeader && concerns(st, node): // those that are quiet look when they wake
			g.Post(replica.PeerSuspected{})
		case st.Quiet && st.Voter && st.LeaderNode == node && len(st.Learners) > 0:
			g.Post(replica.LeaderSilent{Node: node})
		}
	}
}
