package transport

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// A group that sends as fast as a WAN connection allows fills the socket's buffers, and the messages of all other groups
// wait behind those. So such a group moves to a connection for bulk, and back when it has calmed down.
//
// A group must not overtake itself, or Raft sends again all that is in flight. So a move puts a fence behind the
// group's last message on the old connection, and holds its next messages until the peer has answered the fence.
// A fence is a ping, which the peer answers after it has handled everything before it.

const (
	// A group moves when it has sent bulkBytes within a ping interval, in messages of largeMessage or more. Only
	// messages that add to a backlog count for that. Otherwise the group delays nobody, and a move would cost it a slow start.
	bulkBytes, largeMessage, backlogBytes = 512 << 10, 8 << 10, 2 * directBytes
	// bulkCalm is how long it must have sent less before it moves back.
	bulkCalm = 10 * time.Second
	// bulkRedial is the pause between two attempts to open the connection. The groups stay where they are meanwhile.
	bulkRedial = 10 * time.Second
	// fenceBit tells the number of a fence from that of a ping.
	fenceBit = 1 << 63
)

// bulkLane decides which of a peer's connections carries a group's ordinary messages.
type bulkLane struct {
	out   outbox
	inUse atomic.Bool // flows is not empty

	mu       sync.Mutex         // taken before that of an outbox
	flows    map[id.Group]*flow // of the groups that have sent large messages lately
	fences   uint64
	dialedAt time.Time
}

// flow is the state of one group.
type flow struct {
	on     *outbox
	bytes  int       // that count, since the last sweep
	busyAt time.Time // when that last reached bulkBytes
	fence  uint64    // while the group leaves on; 0: it does not
	held   sendQueue // until the fence is answered
}

// isFence reports whether a message in an outbox for ordinary messages is a fence. Its number is in To.
func isFence(m *Message) bool { return m.Urgent }

// send queues an ordinary message.
func (l *bulkLane) send(m Message, later bool) error {
	p := l.out.peer
	large := m.size() >= largeMessage && p.distance.isDistant()
	if !large && !l.inUse.Load() {
		return p.ordinary.send(m, later)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	f := l.flows[m.Group]
	switch {
	case f == nil && !large:
		return p.ordinary.send(m, later)
	case f == nil:
		f = &flow{on: &p.ordinary, held: sendQueue{limit: p.t.cfg.QueueBytes / 4, pool: p.t.queuePool, all: &p.t.patientBytes}}
		l.flows[m.Group] = f
		l.inUse.Store(true)
	case f.fence != 0:
		if !f.held.push(m) {
			p.t.counters.queueFull.Add(1)
			return ErrQueueFull
		}
		return nil
	}
	counts := large && (f.on == &l.out || m.size() >= bulkBytes || f.on.queued() >= backlogBytes)
	if err := f.on.send(m, later); err != nil || !counts {
		return err
	}
	if f.bytes += m.size(); f.bytes >= bulkBytes {
		if f.busyAt = time.Now(); f.on != &l.out && l.connectLocked(f.busyAt) {
			l.moveLocked(m.Group, f)
		}
	}
	return nil
}

// hasRoom is Transport.HasRoom for a message of a size.
func (l *bulkLane) hasRoom(group id.Group, size int, patient bool) bool {
	o := &l.out.peer.ordinary
	if l.inUse.Load() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if f := l.flows[group]; f != nil && f.fence != 0 {
			return f.held.hasRoom(group, size, patient)
		} else if f != nil {
			o = f.on
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.queue.hasRoom(group, size, patient)
}

// connectLocked reports whether the connection for bulk stands, and has it dialed if not.
func (l *bulkLane) connectLocked(now time.Time) bool {
	o := &l.out
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.hasWriter.Load() && now.Sub(l.dialedAt) >= bulkRedial {
		l.dialedAt = now
		_ = o.startWriterLocked() // tried again after the pause
	}
	return o.sender != nil
}

// other returns the outbox that a group moves to from o.
func (l *bulkLane) other(o *outbox) *outbox {
	if o == &l.out {
		return &l.out.peer.ordinary
	}
	return &l.out
}

// moveLocked begins to move a group to the other connection.
func (l *bulkLane) moveLocked(group id.Group, f *flow) {
	l.fences++
	o := f.on
	o.mu.Lock()
	if o.hasWriter.Load() {
		f.fence = l.fences | fenceBit
		o.queue.add(Message{Group: group, To: id.Replica(f.fence), Urgent: true})
	} else {
		f.on = l.other(o) // nothing is in flight
	}
	o.mu.Unlock()
	o.flush()
}

// onFence ends the move whose fence the peer has answered.
func (l *bulkLane) onFence(number uint64) {
	var lost error
	l.mu.Lock()
	for _, f := range l.flows {
		if f.fence == number {
			held := f.held.list
			f.held.clear()
			f.on, f.fence = l.other(f.on), 0
			lost = f.on.sendAccepted(held)
		}
	}
	l.mu.Unlock()
	if lost != nil {
		l.out.peer.dialFailed(lost) // without the lock: the handler may send
	}
}

// onBroken drops what is held behind the fences on a broken connection, and returns how many messages that were.
// The groups that used it go on with the ordinary one.
func (l *bulkLane) onBroken(o *outbox) (dropped int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range l.flows {
		if f.on == o {
			dropped += f.held.clear()
			f.on, f.fence = &o.peer.ordinary, 0
		}
	}
	return dropped
}

// sweep is called once in each ping interval. It moves calm groups back, and forgets those that are back.
func (l *bulkLane) sweep(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for group, f := range l.flows {
		switch f.bytes = 0; {
		case f.fence != 0:
		case f.on != &l.out:
			delete(l.flows, group)
		case now.Sub(f.busyAt) >= bulkCalm:
			l.moveLocked(group, f)
		}
	}
	l.inUse.Store(len(l.flows) > 0)
}
