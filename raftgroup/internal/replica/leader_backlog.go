package replica

import (
	"encoding/binary"
	"errors"
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/logfetch"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// sendBacklogs is sendBacklog for all followers.
func (d *leaderDuties) sendBacklogs(g *Replica) {
	for _, to := range d.backlogs.Followers() {
		d.sendBacklog(g, to)
	}
}

// sendBacklog sends what waits for a follower, as far as there is room.
func (d *leaderDuties) sendBacklog(g *Replica, to uint64) {
	if !d.backlogs.Has(to) {
		return
	}
	node, known := g.nodeOf(id.Replica(to))
	next, last, due := d.backlogs.Take(to, func(size int, patient bool) bool { return !known || g.askForCapacity(to, node, size, patient) })
	if !due {
		return
	}
	// In the term of a successor, these entries would replace what the follower has acknowledged to that one.
	for known && g.leadsNow() && next <= last {
		m, err := d.readAppend(g, to, next, last)
		if err == nil && len(m.GetEntries()) == 0 {
			if req := g.requestFor(to, node, next, last); !g.fetched.Prepare(req) {
				d.backlogs.PutBack(to, next, last, maxMessageBytes, req.Lane.Class != logfetch.Recent)
				return
			}
			continue
		}
		if err == nil {
			err = g.transmit(node, m)
		}
		if errors.Is(err, api.ErrBusy) {
			patient := isPatient(m, g.lastIndex)
			d.backlogs.PutBack(to, next, last, proto.Size(m), patient)
			g.awaitCapacity(to, node, patient)
			return
		}
		if err != nil {
			g.rn.ReportUnreachable(to) // raft finds out what the follower needs
			return
		}
		next += uint64(len(m.GetEntries()))
	}
}

// readAppend makes the first append of what waits for a follower. It has no entries if they must be fetched.
// A leader's disk has a beginning of raft's log, and the rest is of its own term: see isWritingItsVote.
func (d *leaderDuties) readAppend(g *Replica, to, next, last uint64) (*raftpb.Message, error) {
	written, err := g.store.LastIndex()
	if err != nil {
		return nil, err
	}
	term := g.rn.term()
	if next-1 <= written {
		if term, err = g.store.Term(next - 1); err != nil {
			return nil, err
		}
	}
	var entries []*raftpb.Entry
	if next <= written {
		entries, err = g.fetched.Read(logfetch.Request{First: next, End: min(last, written) + 1}, maxMessageBytes)
	} else {
		entries, err = g.disk.unwrittenEntries(next, last) // under steady load the newest ones always are
	}
	if err != nil {
		return nil, err
	}
	st := g.rn.BasicStatus()
	return &raftpb.Message{
		Type: raftpb.MsgApp.Enum(), To: new(to), From: new(uint64(g.self)), Term: new(st.GetTerm()),
		LogTerm: new(term), Index: new(next - 1), Commit: new(st.GetCommit()), Entries: entries,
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
