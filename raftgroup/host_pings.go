package raftgroup

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// pinger exchanges the host-to-host messages that replace the heartbeats of quiesced groups.
type pinger struct{ host *Host }

// tickWatch is the watch's part of a tick of the host.
func (pg pinger) tickWatch() {
	h := pg.host
	w := h.rt.Watch
	changed := w.NodesChanged(h.env.Directory, h.env.Clock.Now())
	if changed {
		h.env.ForgetNodes() // it may have been listed just before the change
	}
	if w.IsEmpty() {
		return
	}
	if changed {
		w.WakeLeaders(h.registry.replicas())
	}
	for _, node := range w.WithoutLimit() {
		w.SetLimit(node, pg.silenceLimit(node))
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
}

// silenceLimit is how many ticks a node may be silent for: the shortest election
// time-out over such a round trip.
func (pg pinger) silenceLimit(node id.Node) int {
	h := pg.host
	factor := 1
	if h.env.RTT != nil {
		if rtt, known := h.env.RTT(node); known {
			factor = replica.TimeoutFactor(rtt, time.Duration(h.env.ElectionTicks)*h.env.TickInterval)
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
		return pg.answerPing(from, &m)
	case wire.KindPong:
		var m grouppb.NodePong
		if err := wire.Decode(body, &m); err != nil {
			return err
		}
		defer h.rt.Watch.Heard(from, m.Incarnation) // when those that it refuses do not pass for sound any more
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
	pong := grouppb.NodePong{Incarnation: h.env.CurrentIncarnation()}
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
func hasMember(st *GroupStatus, r id.Replica) bool {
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

// connect has the network connect to nodes whose votes may be asked for soon.
// Followers have nothing to say to one another, so that no connection stands, and
// making one takes two round trips, in each direction: half a second across an ocean.
func (pg pinger) connect(nodes map[id.Node]bool) {
	// In order: a replay must not depend on map order.
	for _, node := range slices.SortedFunc(maps.Keys(nodes), id.Node.Compare) {
		pg.probe(node)
	}
}
