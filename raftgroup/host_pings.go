package raftgroup

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/cadence"
	"github.com/copycat-replication/copycat/raftgroup/internal/liveness"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// pinger exchanges the host-to-host messages that replace the heartbeats of quiesced groups.
type pinger struct{ host *Host }

// tickWatch is the watch's part of a tick of the host. It returns the pings that it has sent.
func (pg pinger) tickWatch() []liveness.Ping {
	h := pg.host
	w := h.rt.Watch
	now := h.env.Clock.Now()
	unfitToLead := append(h.rt.Outages.HeldBack(now), h.env.Directory.Degraded()...)
	change, changed := w.NodesChanged(h.env.Directory, h.env.Removed, unfitToLead, now)
	if changed {
		h.env.ForgetNodes() // it may have been listed just before the change
		w.Spread(change, h.env.Node, h.registry.replicas())
	}
	for _, g := range w.NextReviews() {
		g.Post(replica.Review{})
	}
	if w.IsEmpty() {
		return nil
	}
	for _, node := range w.WithoutLimit() {
		costly := h.rt.Silence.IsDistant(node) || h.env.IsClient(node) || h.env.IsClient(h.env.Node)
		w.SetLimit(node, pg.silenceLimit(node), costly)
	}
	pings, wakes := w.Next()
	for _, p := range pings {
		h.env.SendNode(p.To, wire.KindPing, &p.Asks)
	}
	if len(pings) > 0 {
		h.env.Network.Flush() // no worker does it for the ticker
	}
	for _, d := range wakes {
		d.Group.Post(replica.Wake{Suspect: d.Suspect})
	}
	return pings
}

// tickSilence pings the monitored nodes that the watch has not just pinged, and acts on their silence.
func (pg pinger) tickSilence(sent []liveness.Ping) {
	h := pg.host
	for _, p := range sent {
		if p.Voter {
			h.rt.Silence.Pinged(p.To, p.Sparse)
		}
	}
	found := h.rt.Silence.Tick(h.env.Clock.Now())
	for _, node := range found.Ping {
		if !slices.ContainsFunc(sent, func(p liveness.Ping) bool { return p.To == node }) {
			pg.probe(node)
		}
	}
	for _, node := range found.Overdue {
		peers, _ := pg.electionPeers(node)
		pg.connect(peers)
	}
	for _, node := range found.Suspected {
		h.tellSuspected(node)
		isNeighbor := func(out id.Node) bool { return h.env.SameDataCenter(out, node) }
		if now := h.env.Clock.Now(); slices.ContainsFunc(h.rt.Outages.Current(now), isNeighbor) {
			h.rt.Outages.Note(node, now)
		}
	}
}

// silenceLimit is how many ticks a node may be silent for: the shortest election
// time-out over such a round trip.
func (pg pinger) silenceLimit(node id.Node) int {
	h := pg.host
	factor := 1
	if h.env.RTT != nil {
		if rtt, known := h.env.RTT(node); known {
			factor = cadence.TimeoutFactor(rtt, time.Duration(h.env.ElectionTicks)*h.env.TickInterval)
		}
	}
	return h.env.ElectionTicks * factor
}

// handleNode takes what another host says to this one.
func (pg pinger) handleNode(from id.Node, payload []byte) error {
	h := pg.host
	if len(payload) == 0 || len(payload) > maxPing {
		return fmt.Errorf("%w: %d bytes from host to host", wire.ErrBadMessage, len(payload))
	}
	switch body := payload[1:]; payload[0] {
	case wire.KindClockProbe, wire.KindClockReply:
		return h.rt.Time.Handle(from, payload[0], body)
	case wire.KindKeepAlive, wire.KindKeepAliveAck:
		return h.rt.Leases.Handle(from, payload[0], body)
	case wire.KindPing:
		var m grouppb.NodePing
		if err := wire.Decode(body, &m); err != nil {
			return err
		}
		h.rt.Watch.Contacted(from)
		if m.Stopping {
			h.rt.Exits.NoteHandOver(from, h.env.Clock.Now())
			peers, _ := pg.electionPeers(from)
			pg.connect(peers)
		}
		return pg.answerPing(from, &m)
	case wire.KindPong:
		var m grouppb.NodePong
		if err := wire.Decode(body, &m); err != nil {
			return err
		}
		defer h.rt.Watch.Heard(from, m.Incarnation) // when those that it refuses do not pass for sound any more
		if h.env.Stopping.Load() {
			h.rt.Exits.NoteAnswer(from)
		}
		h.rt.Watch.Compare(from, m.Digest, h.rt.Pairs.Expected(from))
		for _, l := range m.Refused {
			key, err := wire.GroupKey(l)
			if err != nil {
				return err
			}
			if g := h.registry.replica(key); g != nil {
				h.rt.Watch.SuspectGroup(g)
				err := g.PostRemote(0, replica.AuditRefused{By: from, Term: l.Term})
				if err != nil {
					return err // and is asked about again
				}
			}
		}
		return nil
	}
	return fmt.Errorf("%w: kind %d from host to host", ErrNewerFormat, payload[0])
}

// answerPing says that this process is here, what it does not lead, and whom it
// does not follow. One whose disk is full leads until a write is refused: where all
// disks are, no successor could commit its first entry, and reads would end.
// To a replica that was removed it does not lead: one whose
// process stood still meanwhile rests, and nobody else would ever wake it. So does
// a leader that stood still while the others elected another one. A host whose log has failed
// for good is not here: see tickFailedLog.
func (pg pinger) answerPing(from id.Node, m *grouppb.NodePing) error {
	h := pg.host
	if h.env.LogHasFailed() {
		return nil
	}
	pong := grouppb.NodePong{Incarnation: h.env.CurrentIncarnation(), Digest: h.rt.Pairs.Digest(from)}
	for _, l := range m.Led {
		key, err := wire.GroupKey(l)
		if err != nil {
			return err
		}
		if g := h.registry.replica(key); g != nil {
			if st := g.SharedStatus(); st.IsLeader && st.Term == l.Term && hasMember(st, id.Replica(l.Replica)) {
				continue
			}
		}
		pong.Refused = append(pong.Refused, l)
	}
	for _, l := range m.Leads {
		key, err := wire.GroupKey(l)
		if err != nil {
			return err
		}
		if g := h.registry.replica(key); g != nil {
			if st := g.SharedStatus(); st.Term <= l.Term && uint64(st.Replica) == l.Replica && !st.Failed {
				continue
			}
		}
		pong.Refused = append(pong.Refused, l)
	}
	h.env.SendNode(from, wire.KindPong, &pong)
	h.env.Network.Flush()
	return nil
}

// hasMember reports whether a replica is a member; 0, of a binary that does not say
// who asks, counts as one.
func hasMember(st *api.GroupStatus, r id.Replica) bool {
	_, voter := st.Voters[r]
	_, learner := st.Learners[r]
	return voter || learner || r == 0
}

// maxPing bounds what is decoded of a ping or pong.
const maxPing = 64 << 10

// probe asks for a node: a ping has the network connect.
func (pg pinger) probe(node id.Node) {
	h := pg.host
	h.env.SendNode(node, wire.KindPing, &grouppb.NodePing{})
	h.env.Network.Flush()
}

// electionPeers lists the nodes that this one must talk to if the leaders on a node are replaced:
// for a voter all other members, and for a learner the voters. votes: it is a voter under one of them.
func (pg pinger) electionPeers(leader id.Node) (peers []id.Node, votes bool) {
	h := pg.host
	if !h.rt.Pairs.Follows(leader) {
		return nil, false
	}
	nodes := make(map[id.Node]bool)
	for _, g := range h.registry.replicas() {
		st := g.SharedStatus()
		if st.LeaderNode != leader {
			continue
		}
		for _, node := range st.Voters {
			nodes[node] = true
		}
		if st.Voter {
			votes = true
			for _, node := range st.Learners {
				nodes[node] = true
			}
		}
	}
	delete(nodes, leader)
	delete(nodes, h.env.Node)
	return slices.SortedFunc(maps.Keys(nodes), id.Node.Compare), votes // a replay must not depend on map order
}

// connect opens the connections for urgent and for ordinary messages ahead of an election.
// Followers have nothing to say to one another, so that no connection stands, and
// making one takes two round trips, in each direction: half a second across an ocean.
func (pg pinger) connect(nodes []id.Node) {
	for _, node := range nodes {
		_ = pg.host.env.Network.Send(node, api.Message{Payload: []byte{wire.KindPing}}) // if it fails, the next message dials
		pg.probe(node)
	}
}
