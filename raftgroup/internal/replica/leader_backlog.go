package replica

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// backlogs are the stretches of the log that raft takes for sent to followers, and for which
// the queue to their nodes had no room yet. Raft may have 64 MiB under way to a follower in
// each group, and the queue is shared by all of them. Were what does not fit reported as lost,
// raft would send everything again that is not acknowledged yet, with each acknowledgement:
// the link would carry the same entries several times. So they wait here, by their numbers
// alone, and are read again when the follower acknowledges something, or with the next tick.
type backlogs map[uint64]backlog

// backlog is what waits for one follower: the entries from next to last. What was refused there
// waits until the follower has written the entries before it, or raft begins anew: see onNoRoom.
type backlog struct {
	next, last uint64
	refused    bool

	// Of the append from next on, when it found no room last; 0: it is not known.
	size    int
	patient bool
}

// follow has an append wait behind what waits for the same follower. False: nothing does, or
// raft begins anew, from another place.
func (b backlogs) follow(m *raftpb.Message) bool {
	x, waits := b[m.GetTo()]
	switch {
	case !waits:
		return false
	case x.last != m.GetIndex():
		delete(b, m.GetTo())
		return false
	case x.refused && len(m.GetEntries()) == 0:
		return false
	}
	x.last += uint64(len(m.GetEntries()))
	b[m.GetTo()] = x
	return true
}

// onAck releases refused entries once the follower has written all before them, which has freed its memory.
func (b backlogs) onAck(from, index uint64) {
	if x := b[from]; x.refused && index+1 >= x.next {
		b[from] = backlog{next: index + 1, last: x.last}
	}
}

// sendBacklogs is sendBacklog for all followers.
func (d *leaderDuties) sendBacklogs(g *Replica) {
	for _, to := range slices.Sorted(maps.Keys(d.backlogs)) {
		d.sendBacklog(g, to)
	}
}

// sendBacklog sends what waits for a follower, as far as there is room.
func (d *leaderDuties) sendBacklog(g *Replica, to uint64) {
	x, waits := d.backlogs[to]
	if !waits || x.refused {
		return
	}
	node, known := g.nodeOf(id.Replica(to))
	// Behind a thin link, hundreds of groups would else read the log with each tick, on the workers of all others.
	if known && x.size > 0 && !g.host.Network.HasRoom(node, g.key, x.size, x.patient) {
		return
	}
	delete(d.backlogs, to)
	// In the term of a successor, these entries would replace what the follower has acknowledged to that one.
	for known && g.leadsNow() && x.next <= x.last {
		m, err := d.readAppend(g, to, x)
		if err == nil {
			err = g.transmit(node, m)
		}
		if x.size = 0; errors.Is(err, api.ErrBusy) {
			x.size, x.patient = proto.Size(m), isPatient(m, g.lastIndex)
			lazymap.Put(&d.backlogs, to, x)
			return
		}
		if err != nil {
			g.rn.ReportUnreachable(to) // raft finds out what the follower needs
			return
		}
		x.next += uint64(len(m.GetEntries()))
	}
}

// readAppend makes the first append of what waits for a follower. A leader's disk has
// a beginning of raft's log, and the rest is of its own term: see isWritingItsVote.
func (d *leaderDuties) readAppend(g *Replica, to uint64, x backlog) (*raftpb.Message, error) {
	written, err := g.store.LastIndex()
	if err != nil {
		return nil, err
	}
	term := g.rn.term()
	if x.next-1 <= written {
		if term, err = g.store.Term(x.next - 1); err != nil {
			return nil, err
		}
	}
	var entries []*raftpb.Entry
	if x.next <= written {
		entries, err = g.store.Entries(x.next, min(x.last, written)+1, maxMessageBytes)
	} else {
		entries, err = g.disk.unwrittenEntries(x.next, x.last) // under steady load the newest ones always are
	}
	if err != nil {
		return nil, err
	}
	st := g.rn.BasicStatus()
	return &raftpb.Message{
		Type: raftpb.MsgApp.Enum(), To: new(to), From: new(uint64(g.self)), Term: new(st.GetTerm()),
		LogTerm: new(term), Index: new(x.next - 1), Commit: new(st.GetCommit()), Entries: entries,
	}, nil
}

// unwrittenEntries returns entries of a leader that are on their way to its disk, as many as fit into a message.
func (w *appender) unwrittenEntries(first, last uint64) (entries []*raftpb.Entry, err error) {
	size := 0
	for _, a := range w.appends {
		for _, e := range a.updates[0].Entries {
			if e.GetIndex() != first+uint64(len(entries)) || e.GetIndex() > last {
				continue
			}
			if size += proto.Size(e); size > maxMessageBytes && len(entries) > 0 {
				return entries, nil
			}
			entries = append(entries, e)
		}
	}
	if len(entries) == 0 {
		return nil, fmt.Errorf("entry %d: %w", first, raft.ErrUnavailable)
	}
	return entries, nil
}

// refuse tells a leader that its append was dropped, since too much waits for the disk here. It runs
// outside the step. Of a relayed append, from is zero: only the step knows where the leader is.
func (g *Replica) refuse(from id.Node, m *raftpb.Message) {
	leader, payload := id.Replica(m.GetFrom()), binary.AppendUvarint([]byte{wire.KindNoRoom}, m.GetIndex())
	if !from.IsZero() {
		g.tell(leader, from, payload)
		return
	}
	g.post(event{size: eventOverhead, request: refusalToForward{leader, payload}}) // or it is lost, as any message may be
}

// onNoRoom hears that a follower has dropped the append behind an index. What raft sends it from
// there on would be in vain. So only appends without entries go there: the first of them that
// finds a gap is answered when what the follower has is on its disk, and raft begins anew.
func (d *leaderDuties) onNoRoom(g *Replica, from id.Replica, index uint64) {
	to := uint64(from)
	if !g.isLeader() || d.backlogs[to].refused {
		return
	}
	if pr, _ := g.rn.progressOf(to); pr.State == tracker.StateReplicate && pr.Next > index+1 {
		lazymap.Put(&d.backlogs, to, backlog{next: index + 1, last: pr.Next - 1, refused: true})
	}
}

// refusalToForward tells the leader of a relayed append that was dropped.
type refusalToForward struct {
	leader  id.Replica
	payload []byte
}

func (r refusalToForward) handle(g *Replica) {
	if g.rn != nil { // else there are no members yet
		g.tellReplica(r.leader, r.payload)
	}
}
