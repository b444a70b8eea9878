package replica

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/logfetch"
)

// A step reads the log from memory, and package logfetch brings the rest there. Until then Raft gets no entries. Its
// Storage does not provide for that, so CheckRaft tests what the linked Raft does:
//
//   - It sends an append without entries, or none. See leader_catchup.go.
//   - A Ready has no committed entries, and HasReady stays true.
//   - The scan before a campaign panics. So outside a Ready the step reads the disk itself. That is rare, because a
//     replica does not campaign while it catches up.

// raftLog is the log as Raft sees it.
type raftLog struct {
	*groupStorage
	g *Replica
}

// Entries recognizes a read for an append by its size limit.
func (l raftLog) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	if maxSize == maxMessageBytes && l.sends.compacted && lo <= l.offer.GetMetadata().GetIndex() {
		return nil, raft.ErrCompacted
	}
	if l.g.host.raftNeedsEntries {
		entries, err := l.ReadEntries(lo, hi, maxSize)
		return entries, raftError(err)
	}
	if maxSize == maxMessageBytes {
		return l.g.entriesToSend(lo, hi)
	}
	if entries := l.log.BorrowEntries(l.group, lo, hi, maxSize, &l.g.buffers.borrowed); len(entries) > 0 {
		return entries, nil
	}
	entries, err := l.g.fetched.Read(logfetch.Request{First: lo, End: hi}, maxSize)
	if err == nil && len(entries) == 0 { // not first: a piece that was fetched for a gap would be read in vain
		entries = l.replay.entries(lo, hi)
	}
	if err == nil && len(entries) == 0 && !l.readyMayWait {
		entries, err = l.ReadEntries(lo, hi, maxSize)
	}
	return entries, raftError(err)
}

// takeReady returns Raft's next Ready. It reports false if nothing is left but committed entries that must be fetched.
func (g *Replica) takeReady() (raft.Ready, bool) {
	g.store.sends.reset()
	g.store.readyMayWait = g.mayAwaitFetch()
	rd := g.rn.Ready()
	g.store.readyMayWait = false
	if len(rd.Messages) > 0 || rd.SoftState != nil || len(rd.ReadStates) > 0 {
		return rd, true
	}
	// If the entries have arrived meanwhile, their fetch brings another step.
	g.fetched.Prepare(logfetch.Request{
		First: g.state.Index + 1, End: g.hardState.GetCommit() + 1, For: g.self, Lane: g.lane(g.host.Node, false),
	})
	return rd, false
}

// mayAwaitFetch reports whether applying may wait for a fetch. A leader reads in its step: its callers wait for those
// entries either way, and if its disk hangs it must fall silent, so that another voter takes over. A replica that is
// asked to lead makes one fetch's reads in its step too, because the group stalls for an election timeout if it declines.
func (g *Replica) mayAwaitFetch() bool {
	if !g.takingLead {
		return !g.isLeader()
	}
	end := g.host.Log.ReadEnd(g.localID, g.state.Index+1, logfetch.PieceBytes, logfetch.PieceReads)
	cached, _ := g.host.Log.CachedEntries(g.localID, end, end+1, 0) // none after an error
	return end <= g.rn.BasicStatus().GetCommit() && len(cached) == 0
}

// lane returns the queue for this replica's fetches for a node.
func (g *Replica) lane(node id.Node, isRecent bool) logfetch.Lane {
	switch {
	case g.first.Load():
		return logfetch.Lane{Node: node, Class: logfetch.Catalog}
	case isRecent:
		return logfetch.Lane{Node: node, Class: logfetch.Recent}
	}
	return logfetch.Lane{Node: node, Class: logfetch.Bulk}
}

// fetchedLog implements logfetch.Log.
type fetchedLog struct {
	*groupStorage
	g *Replica
}

func (l fetchedLog) Cached(lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	return l.log.CachedEntries(l.group, lo, hi, maxBytes)
}

// Fetch begins no repair. The step does, when it meets the corrupt entry and stops.
func (l fetchedLog) Fetch(req logfetch.Request) ([]*raftpb.Entry, error) {
	maxBytes := uint64(logfetch.PieceBytes)
	if req.Probe {
		maxBytes = maxMessageBytes
	}
	if !req.Whole {
		req.End = min(req.End, l.log.ReadEnd(l.group, req.First, maxBytes, logfetch.PieceReads))
	}
	return l.readAround(req.First, req.End, maxBytes, l.repaired.fetched)
}

func (l fetchedLog) Wake() bool { return l.g.Post(logFetched{}) }

// logFetched says that a fetch has ended. Each step continues the other reads by itself.
type logFetched struct{}

func (logFetched) handle(g *Replica) {
	g.fetched.OnWake()
	g.leader.sendBacklogs(g)
}
