package raftgroup

import (
	"errors"

	"github.com/copycat-replication/copycat/id"
)

// HandleMessage takes one message from the network. It never blocks.
func (h *Host) HandleMessage(from id.Node, m Message) {
	if m.Group == (id.Group{}) {
		if err := h.handleNode(from, m.Payload); err != nil && !errors.Is(err, ErrBusy) {
			h.warnPeer(h.cfg.Logger, from, "message refused", "error", err)
		}
		return
	}
	g := h.replica(m.Group)
	if g == nil {
		if h.cfg.Unhosted != nil {
			h.cfg.Unhosted(m.Group)
		}
		return // a replica that is not here, or not any more: raft's senders live with loss
	}
	if err := g.receive(from, m); err != nil && !errors.Is(err, ErrBusy) {
		h.warnPeer(g.log, from, "message refused", "error", err)
	}
}

// PeerUp hears that a node is connected, perhaps as a new process: what it was
// doing for us before is void.
func (h *Host) PeerUp(node id.Node, incarnation uint64) {
	h.watch.heard(node, incarnation)
	h.refusals.heard(node)
	for _, g := range h.replicas() {
		if st := g.status.Load(); !st.Quiet && st.concerns(node) {
			g.call(func() { g.leader.onPeerUp(g, node) })
		}
	}
}

// PeerDown hears that the connection with a node broke: what was sent on it
// may be lost. Leaders there get their proposals again, followers there are
// probed instead of streamed to.
func (h *Host) PeerDown(node id.Node) {
	h.watch.suspect(node)
	h.mu.Lock()
	groups := h.replicasLocked()
	h.mu.Unlock()
	led := make(map[id.Node]bool) // by a leader there, with this node: who else votes
	for _, g := range groups {
		st := g.status.Load()
		if st.LeaderNode == node && st.Voter {
			for _, voter := range st.Voters {
				led[voter] = true
			}
		}
		if !st.Quiet && st.concerns(node) { // of those that rest nothing was on its way
			g.call(func() { g.onPeerDown(node) })
		}
	}
	if len(led) > 0 && h.refusals.broke(node) {
		h.probe(node)
		delete(led, node)
		delete(led, h.cfg.Node)
		h.connect(led)
	}
}

// concerns reports whether a group may have a member on a node. Each dial that fails is news of one: with
// dozens of nodes down, to step all groups for each would fill a processor.
func (st *GroupStatus) concerns(node id.Node) bool {
	for _, members := range [...]map[id.Replica]id.Node{st.Voters, st.Learners} {
		for _, n := range members {
			if n == node {
				return true
			}
		}
	}
	return st.Joint
}

// onPeerDown reacts to a broken connection.
func (g *Group) onPeerDown(node id.Node) {
	if g.rn == nil || g.failure != nil {
		return
	}
	r, ok := g.state.ReplicaOn(node)
	switch {
	case !ok:
	case g.isLeader():
		g.rn.ReportUnreachable(uint64(r))
	case g.lead == uint64(r):
		g.proposeAgain()
	}
}
