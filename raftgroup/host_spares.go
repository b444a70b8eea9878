package raftgroup

import (
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// spareTicks is how often a host names the nodes to stay connected with. It is also the pause after a failed dial.
const spareTicks = 50

// spares keeps this node connected with the voters that it would have to elect a leader with. Followers send one
// another nothing, so an election across data centers would begin with a handshake: two round trips, or four with
// TLS and a cluster key. It is owned by the caller of Host.Tick.
type spares struct{ ticks int }

func (s *spares) tick(h *Host) {
	if s.ticks++; s.ticks%spareTicks != 0 {
		return
	}
	here, _ := h.env.LiveNode(h.env.Node)
	fellows := fellowVoters{self: h.env.Node, isAbroad: make(map[id.Node]bool), nodes: make(map[id.Node]bool)}
	for _, n := range h.env.LiveNodes() {
		fellows.isAbroad[n.ID] = n.DataCenter != here.DataCenter || h.rt.Silence.IsDistant(n.ID)
	}
	for _, g := range h.registry.replicas() {
		fellows.add(g.SharedStatus())
	}
	for node := range fellows.nodes {
		h.env.Network.KeepConnected(node)
	}
}

// fellowVoters collects the live nodes that vote beside this one in some group which neither of the two leads,
// if the election would cross data centers: the leader or that node is in another one.
type fellowVoters struct {
	self     id.Node
	isAbroad map[id.Node]bool // has every live node
	nodes    map[id.Node]bool
}

func (f fellowVoters) add(st *api.GroupStatus) {
	if !st.Voter || st.IsLeader {
		return
	}
	for _, node := range st.Voters {
		abroad, live := f.isAbroad[node]
		isFellow := live && node != f.self && node != st.LeaderNode
		if isFellow && (abroad || f.isAbroad[st.LeaderNode]) {
			f.nodes[node] = true
		}
	}
}
