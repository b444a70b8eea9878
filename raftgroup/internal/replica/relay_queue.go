package replica

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/raftcodec"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// The relay's side of relay.go.

// relayed is an append that waits at its relay for its entries.
type relayed struct {
	append   *raftpb.Message // without them
	count    uint64
	lastTerm uint64
	hold     uint64 // milliseconds
	since    time.Time
	movedAt  time.Time // when it came, or an earlier append to the same learner was last passed on
}

// isCatchUp reports whether the append has entries that were committed before the leader sent it.
func (x *relayed) isCatchUp() bool {
	return x.count > 0 && x.append.GetIndex()+x.count <= x.append.GetCommit()
}

// decodeRelayed reads what pass has written.
func decodeRelayed(frame api.Message, payload []byte, self id.Replica) (relayed, error) {
	bad := func(why string) (relayed, error) {
		return relayed{}, fmt.Errorf("%w: group %s: append to be relayed from replica %d: %s", wire.ErrBadMessage, frame.Group, frame.From, why)
	}
	body := payload[1:]
	var x relayed
	for _, number := range []*uint64{&x.hold, &x.count, &x.lastTerm} {
		v, n := binary.Uvarint(body)
		if n <= 0 || v > wire.MaxNumber {
			return bad("a number that makes no sense")
		}
		*number, body = v, body[n:]
	}
	m, err := raftcodec.Decode(body)
	if err != nil {
		return bad(err.Error())
	}
	x.append = m
	switch {
	case frame.To != self || m.GetTo() == uint64(self) || m.GetTo() == 0:
		return bad("not for another replica")
	case m.GetFrom() != uint64(frame.From) || frame.From == self || m.GetFrom() == m.GetTo():
		return bad("sender is not who it says")
	case m.GetType() != raftpb.MsgApp || len(m.GetEntries()) > 0:
		return bad("not an append without entries")
	case max(m.GetTerm(), m.GetIndex(), m.GetLogTerm(), m.GetCommit()) > wire.MaxNumber-x.count || x.hold > uint64(relayTimeout/time.Millisecond):
		return bad("a number that no log reaches")
	}
	return x, nil
}

// relayQueue holds the appends that this replica forwards to learners in its data center.
type relayQueue struct {
	relays []relayed
	wards  []ward
}

func (q *relayQueue) isIdle() bool { return len(q.relays) == 0 }

// add takes an append that is to be passed on. What does not fit is lost,
// which raft makes good.
func (q *relayQueue) add(x relayed, learners int, now time.Time) {
	// Also if there is no room for this one: else there would be none until the hold is over.
	for i := len(q.relays) - 1; i >= 0 && x.hold == 0; i-- {
		if earlier := &q.relays[i]; earlier.append.GetTo() == x.append.GetTo() {
			if earlier.hold == 0 { // and so are all before it
				break
			}
			earlier.hold = 0
		}
	}
	if len(q.relays) < max(maxRelayed, maxRelayedEach*learners) {
		q.noteWard(id.Replica(x.append.GetTo()), now)
		x.since, x.movedAt = now, now
		q.relays = append(q.relays, x)
	}
}

// flushRelayed passes on the appends whose entries are here, to each learner in
// order. It is called at the end of each step. The leader may order a whole window for a learner that catches up.
// Those appends wait here for queue capacity, and only a few are read in one step.
func (q *relayQueue) flushRelayed(g *Replica) {
	if q.isIdle() {
		return
	}
	left, waits, moved, budget := q.relays[:0], make(map[uint64]bool), make(map[uint64]bool), catchUpPerStep
	for _, x := range q.relays {
		to := x.append.GetTo()
		ready, lost := false, false
		if !waits[to] { // those behind one that waits must not overtake it
			ready, lost = q.relayable(g, x)
		}
		if ready && x.isCatchUp() {
			node, _ := g.nodeOf(id.Replica(to))
			if ready = budget > 0 && g.host.Network.HasRoom(node, g.key, maxMessageBytes, true); ready {
				budget--
			}
		}
		if moved[to] {
			x.movedAt = g.now
		}
		switch {
		case ready:
			moved[to] = true
			q.passOn(g, x)
		case !lost && g.now.Sub(x.movedAt) < relayTimeout:
			waits[to] = true
			left = append(left, x)
		}
	}
	clear(q.relays[len(left):])
	if q.relays = left; len(left) == 0 {
		q.relays = nil
	} else if budget == 0 {
		g.schedule()
	}
}

// relayable reports whether the log reaches the end of an append, or the append must be dropped.
func (q *relayQueue) relayable(g *Replica, x relayed) (ready, lost bool) {
	if !g.isRunning() || x.append.GetTerm() != g.rn.term() || x.append.GetFrom() != g.lead {
		return false, true
	}
	if g.now.Sub(x.since) < time.Duration(x.hold)*time.Millisecond {
		return false, false
	}
	if x.count == 0 {
		return true, false
	}
	have, err := g.store.LastIndex()
	return err == nil && have >= x.append.GetIndex()+x.count, err != nil
}

// passOn sends an append with its entries, if those in this log are the leader's.
func (q *relayQueue) passOn(g *Replica, x relayed) {
	to := id.Replica(x.append.GetTo())
	node, known := g.nodeOf(to)
	if !known {
		return
	}
	var entries []*raftpb.Entry
	if x.count > 0 {
		first := x.append.GetIndex() + 1
		var err error
		// The leader's own append was of at most that size, or of one entry.
		if entries, err = g.store.Entries(first, first+x.count, 2*maxMessageBytes); err != nil || uint64(len(entries)) != x.count {
			g.log.Debug("append not relayed", "to", uint64(to), "index", first, "count", x.count, "have", len(entries), "error", err)
			return
		}
		if entries[x.count-1].GetTerm() != x.lastTerm {
			return // they are another leader's, and not overwritten yet
		}
	}
	payload, parts, err := raftcodec.Encode(wire.KindRelayed, withEntries(x.append, entries))
	if err == nil {
		err = g.host.Network.Send(node, api.Message{Group: g.key, From: g.self, To: to, Payload: payload, Parts: parts, Patient: x.isCatchUp()})
	}
	if err != nil {
		g.log.Debug("append not relayed", "to", uint64(to), "error", err)
	}
}

// ward is a learner that this replica relays appends to.
type ward struct {
	replica   id.Replica
	relayedAt time.Time
}

// noteWard notes that an append is to be relayed to a learner.
func (q *relayQueue) noteWard(to id.Replica, now time.Time) {
	for i := range q.wards {
		if q.wards[i].replica == to {
			q.wards[i].relayedAt = now
			return
		}
	}
	if len(q.wards) < maxRelayed {
		q.wards = append(q.wards, ward{to, now})
	}
}

// recentWards returns the learners that were relayed to lately, and forgets the others.
func (q *relayQueue) recentWards(now time.Time) []ward {
	q.wards = slices.DeleteFunc(q.wards, func(w ward) bool { return now.Sub(w.relayedAt) > relayedLately })
	return q.wards
}
