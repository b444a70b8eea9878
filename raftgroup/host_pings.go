package raftgroup

import (
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
)

// pingDue is a ping that is to be sent.
type pingDue struct {
	to   id.Node
	asks grouppb.NodePing
}

// tickWatch is the watch's part of a tick of the host.
func (h *Host) tickWatch() {
	w := &h.watch
	changed := w.nodesChanged(h.dir, h.cfg.Clock.Now())
	if changed {
		h.nodes.Store(nil) // it may have been listed just before the change
	}
	if w.quiet.Load() == 0 {
		return
	}
	if changed {
		w.wakeLeaders(h.replicas())
	}
	for _, node := range w.withoutLimit() {
		w.setLimit(node, h.silenceLimit(node))
	}
	pings, wakes := w.next()
	for _, p := range pings {
		h.sendNode(p.to, wirePing, &p.asks)
	}
	if len(pings) > 0 {
		h.net.Flush() // no worker does it for the ticker
	}
	for _, d := range wakes {
		d.g.call(func() { d.g.wakeUp(d.suspect) })
	}
}

// silenceLimit is how many ticks a node may be silent for: the shortest election
// time-out over such a round trip.
func (h *Host) silenceLimit(node id.Node) int {
	factor := 1
	if h.cfg.RTT != nil {
		if rtt, known := h.cfg.RTT(node); known {
			factor = timeoutFactor(rtt, time.Duration(h.cfg.ElectionTicks)*h.cfg.TickInterval)
		}
	}
	return h.cfg.ElectionTicks * factor
}

// sendNode sends what is said from host to host: it belongs to no group.
func (h *Host) sendNode(to id.Node, kind byte, m interface{ Marshal() ([]byte, error) }) {
	body, err := m.Marshal()
	if err == nil {
		err = h.net.Send(to, Message{Payload: append([]byte{kind}, body...), Urgent: true})
	}
	if err != nil {
		h.cfg.Logger.Debug("node not pinged", "node", to.String(), "error", err)
	}
}

// handleNode takes what another host says to this one.
func (h *Host) handleNode(from id.Node, payload []byte) error {
	if len(payload) == 0 || len(payload) > maxPing {
		return fmt.Errorf("%w: %d bytes from host to host", errBadMessage, len(payload))
	}
	switch body := payload[1:]; payload[0] {
	case wirePing:
		var m grouppb.NodePing
		if err := decode(body, &m); err != nil {
			return err
		}
		return h.answerPing(from, &m)
	case wirePong:
		var m grouppb.NodePong
		if err := decode(body, &m); err != nil {
			return err
		}
		defer h.watch.heard(from, m.Incarnation) // when those that it refuses do not pass for sound any more
		for _, l := range m.Refused {
			key, err := groupKey(l)
			if err != nil {
				return err
			}
			if g := h.replica(key); g != nil {
				h.watch.suspectGroup(g)
				err := g.postRemote(0, func() {
					if g.quietness.quiet && g.rn != nil && g.term() == l.Term {
						g.wakeUp(from)
					}
				})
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
func (h *Host) answerPing(from id.Node, m *grouppb.NodePing) error {
	if h.logHasFailed() {
		return nil
	}
	pong := grouppb.NodePong{Incarnation: h.cfg.incarnation()}
	for _, l := range m.Led {
		key, err := groupKey(l)
		if err != nil {
			return err
		}
		if g := h.replica(key); g != nil {
			if st := g.status.Load(); st.IsLeader && st.Term == l.Term && st.has(id.Replica(l.Replica)) {
				continue
			}
		}
		pong.Refused = append(pong.Refused, l)
	}
	for _, l := range m.Leads {
		key, err := groupKey(l)
		if err != nil {
			return err
		}
		if g := h.replica(key); g != nil {
			if st := g.status.Load(); st.Term <= l.Term && uint64(st.Replica) == l.Replica && !st.Failed {
				continue
			}
		}
		pong.Refused = append(pong.Refused, l)
	}
	h.sendNode(from, wirePong, &pong)
	h.net.Flush()
	return nil
}

// has reports whether a replica is a member; 0, of a binary that does not say
// who asks, counts as one.
func (st *GroupStatus) has(r id.Replica) bool {
	_, voter := st.Voters[r]
	_, learner := st.Learners[r]
	return voter || learner || r == 0
}
