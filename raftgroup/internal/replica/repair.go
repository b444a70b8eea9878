package replica

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/retention"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/snapshot"
	"github.com/copycat-replication/copycat/wal"
)

// A committed entry that rots on this node's disk is the same on every other
// replica. So it is fetched again from one of them. It goes back into the log if the
// cold store was lost, and is kept in memory otherwise: whoever reads the log finds it
// there. If the others have compacted it away, they have a newer snapshot: a replica
// that cannot go on without the entry starts over behind that one. In both cases it
// keeps its ReplicaID and its vote, since what it has promised (term, vote, which
// entries it holds) is not in doubt.

// Pauses between attempts at a repair, and its size limits.
const (
	RepairPause    = 500 * time.Millisecond
	MaxRepairPause = 10 * time.Second
	// repairBatch is how much is asked for at once: rot rarely comes alone.
	repairBatch = 256 << 10
	// largestEntry is that of the largest change or base that a node may be configured for.
	largestEntry = 32 << 20
	// maxRepaired bounds what a replica keeps in memory instead of on disk.
	maxRepaired = largestEntry * 3 / 2
)

// repairedEntries holds a replica's entries that its log store cannot read any more.
type repairedEntries struct {
	mu      sync.Mutex
	entries map[uint64]*raftpb.Entry
	bytes   int
	busy    bool              // they are being fetched
	missed  uint64            // one that was asked for meanwhile
	wanted  func(uint64) bool // begins to fetch; false: that is not possible now
}

// get returns an entry, or begins to fetch it.
func (m *repairedEntries) get(index uint64) *raftpb.Entry {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch e := m.entries[index]; {
	case e != nil || m.wanted == nil:
		return e
	case m.busy:
		m.missed = index
	default:
		m.busy = m.wanted(index)
	}
	return nil
}

// fetched returns an entry if it was fetched again.
func (m *repairedEntries) fetched(index uint64) *raftpb.Entry {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.entries[index]
}

// finish ends a repair. A read that has failed meanwhile gets another one, if the replica is still in use: it
// may have stopped the replica just after this repair has found it running.
func (m *repairedEntries) finish(inUse bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.busy = inUse && m.missed != 0 && m.entries[m.missed] == nil && m.wanted(m.missed)
	m.missed = 0
}

// put keeps entries; what the log has compacted goes.
func (m *repairedEntries) put(entries []*raftpb.Entry, first uint64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i, e := range m.entries {
		if i < first {
			delete(m.entries, i)
			m.bytes -= len(e.GetData())
		}
	}
	for _, e := range entries {
		if m.entries[e.GetIndex()] != nil {
			continue
		}
		if m.bytes += len(e.GetData()); m.bytes > maxRepaired {
			m.bytes -= len(e.GetData())
			return fmt.Errorf("more than %d bytes of the log cannot be read", maxRepaired)
		}
		lazymap.Put(&m.entries, e.GetIndex(), e)
	}
	return nil
}

// ReadEntries reads the log; what is damaged in it comes from what was fetched again.
func (s *groupStorage) ReadEntries(lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	return s.readAround(lo, hi, maxBytes, s.repaired.get)
}

// readAround reads the log up to where it is damaged. If the first entry is, it asks for that elsewhere.
func (s *groupStorage) readAround(lo, hi, maxBytes uint64, elsewhere func(index uint64) *raftpb.Entry) ([]*raftpb.Entry, error) {
	entries, err := s.readLog(lo, hi, maxBytes)
	damage, damaged := errors.AsType[*wal.DamageError](err)
	if !damaged || damage.Index < lo || damage.Index >= hi {
		return entries, err
	}
	if damage.Index > lo {
		return s.readAround(lo, damage.Index, maxBytes, elsewhere)
	}
	if e := elsewhere(lo); e != nil {
		return []*raftpb.Entry{e}, nil
	}
	return nil, err
}

// repairEntryLater has a damaged entry fetched from another replica, beside the step.
func (g *Replica) repairEntryLater(index uint64) bool {
	h := g.host
	return h.Spawn(func() {
		defer func() { g.store.repaired.finish(h.Ctx.Err() == nil && h.registry.Has(g)) }()
		for pause := RepairPause; ; pause = min(2*pause, MaxRepairPause) {
			err := h.repairEntry(g, index)
			if err == nil {
				return
			}
			g.log.Warn("damaged entry is not mended yet", "index", index, "error", err)
			if h.Sleep(h.Ctx, pause) != nil || !h.registry.Has(g) {
				return
			}
		}
	})
}

// awaitNewerSnapshot has a replica that waits for its snapshot, which it did not get,
// start behind a newer one: its holders may have done with that one long since. If the others have only
// older ones, it falls back to one of those. If that fails too, and all of them have answered, it is lost.
func (h *Runtime) awaitNewerSnapshot(g *Replica, gone snapshot.Ref) {
	began := h.Spawn(func() {
		var newest wire.ToldSnapshot
		nodes := h.Sources(g.key.Structure, id.Node{}, nil)
		answers := 0
		for _, node := range nodes {
			resp, err := h.askEntries(h.Ctx, h.CallTimeout, node, &g.key, 0)
			if ref, rerr := wire.DecodeTold(resp.Snapshot, resp.Term); err == nil && rerr == nil {
				answers++
				if ref.Index > newest.Index {
					newest = ref
				}
			}
		}
		onlyOlder := answers > 0 && newest.Index < gone.Index
		if onlyOlder && h.fallBack(g, gone, newest.Ref) {
			return
		}
		g.files.Lost.Store(onlyOlder && answers == len(nodes))
		if newest.Index > gone.Index {
			if err := h.resumeReplica(g, newest); err != nil {
				g.log.Warn("replica still waits for a snapshot", "snapshot", newest.Index, "error", err)
			}
		}
		g.Post(searchEnded{})
	})
	if !began {
		g.snaps.SearchEnded(g.now)
	}
}

// repairEntry fetches a damaged entry, and those behind it up to one that is not damaged; or,
// if nobody has them any more, the snapshot that made them superfluous.
func (h *Runtime) repairEntry(g *Replica, index uint64) error {
	first, err := h.Log.FirstIndex(g.localID)
	if err != nil {
		return err
	}
	next := index
	damaged := func() bool { // not even the first, if the disk had refused it, or was full, and gives it now
		_, err := h.Log.Entries(g.localID, next, next+1, 1)
		return errors.Is(err, wal.ErrDamage)
	}
	defer func() {
		if next > index {
			g.log.Info("damaged entries are mended", "from", index, "to", next-1)
		}
	}()
	for damaged() {
		entries, newer, err := h.mendEntries(g, next, first)
		if st := g.Status(); st.Failed && st.Snapshot.Index > newer.Index { // it has stopped over what a follower lacks
			newer = wire.ToldSnapshot{Ref: st.Snapshot, ToldIn: max(st.Term, st.Snapshot.Term)}
		}
		switch {
		case err == nil:
			next += uint64(len(entries))
			size := 0
			for _, e := range entries {
				size += len(e.GetData())
			}
			if err := h.Files.PaceInbound(size); err != nil { // it may be all of a large log
				return err
			}
		case newer.Index >= next:
			return h.resumeReplica(g, newer)
		case next == index:
			return err
		default: // it gets that far, and asks again
			return h.resumeReplica(g, wire.ToldSnapshot{})
		}
	}
	return h.resumeReplica(g, wire.ToldSnapshot{})
}

// maxRepairs bounds the replicas that fetch entries at the same time: where the cold store is
// lost, thousands begin at once, each with up to repairBatch bytes that wait to be written.
const maxRepairs = 256

// mendEntries fetches some entries from index on, and has the log keep them, or else this replica
// alone, whose log begins with first.
func (h *Runtime) mendEntries(g *Replica, index, first uint64) ([]*raftpb.Entry, wire.ToldSnapshot, error) {
	select {
	case h.repairSlots <- struct{}{}:
	case <-h.Ctx.Done():
		return nil, wire.ToldSnapshot{}, context.Cause(h.Ctx)
	}
	defer func() { <-h.repairSlots }()
	entries, newer, err := h.fetchEntries(g, index)
	if err == nil && h.Log.Mend(g.localID, entries) != nil {
		err = g.store.repaired.put(entries, first)
	}
	return entries, newer, err
}

// fetchEntries asks the other replicas for committed entries from index on. If
// none has them any more, it tells the newest snapshot that one has instead.
func (h *Runtime) fetchEntries(g *Replica, index uint64) ([]*raftpb.Entry, wire.ToldSnapshot, error) {
	term, err := h.Log.Term(g.localID, index)
	if err != nil {
		return nil, wire.ToldSnapshot{}, err
	}
	var newer wire.ToldSnapshot
	errs := []error{fmt.Errorf("group %s: entry %d: no replica reached that has it", g.key, index)}
	// Who is late is asked once more when the others were. An entry comes whole, and behind the answer that was given up.
	nodes := h.otherMembers(g)
	for i, all := 0, len(nodes); i < len(nodes); i++ {
		node, timeout := nodes[i], h.CallTimeout
		if i >= all {
			if newer.Index >= index {
				break // there is a way on without the entry
			}
			timeout += 2 * grouplog.TransferTime(largestEntry)
		}
		resp, err := h.askEntries(h.Ctx, timeout, node, &g.key, index)
		if i < all && errors.Is(err, context.DeadlineExceeded) {
			nodes = append(nodes, node)
		}
		if err == nil && len(resp.Entries) > 0 {
			var entries []*raftpb.Entry
			if entries, err = wire.DecodeEntries(resp.Entries, index, term); err == nil && entries[0].GetTerm() != term {
				err = fmt.Errorf("%w: entry %d of term %d instead of %d", wire.ErrBadMessage, index, entries[0].GetTerm(), term)
			}
			if err == nil {
				return entries, wire.ToldSnapshot{}, nil
			}
		}
		if ref, rerr := wire.DecodeTold(resp.Snapshot, resp.Term); rerr == nil && ref.Index > newer.Index {
			newer = ref
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("from node %s: %w", node, err))
		}
	}
	return nil, newer, errors.Join(errs...)
}

// otherMembers lists the nodes that may have what a replica here lacks, in the order to ask them.
func (h *Runtime) otherMembers(g *Replica) []id.Node {
	st := g.Status()
	return h.Sources(g.key.Structure, st.LeaderNode, append(hostenv.NodesOf(st.Voters), hostenv.NodesOf(st.Learners)...))
}

// askEntries asks a node for committed entries from first on, and its newest snapshot; 0: for that alone.
func (h *Runtime) askEntries(ctx context.Context, timeout time.Duration, node id.Node, key *id.Group, first uint64) (resp grouppb.EntriesResponse, err error) {
	req := grouppb.EntriesRequest{
		Structure: key.Structure[:], Birth: key.Incarnation.Birth, Recovery: key.Incarnation.Recovery, First: first, MaxBytes: repairBatch,
	}
	err = h.AskWithin(ctx, timeout, node, wire.MethodEntries, &req, &resp)
	return resp, err
}

// Entries answers a request for committed entries, outside the step.
func (g *Replica) Entries(req *grouppb.EntriesRequest) (wire.ProtoMessage, error) {
	applied := g.cursor.applied.Load() // what is applied is committed
	st := g.Status()
	resp := &grouppb.EntriesResponse{Snapshot: grouplog.EncodeRef(st.Snapshot), Term: st.Term}
	if req.First == 0 || req.First > applied {
		return resp, nil
	}
	// No repair begins for another one's sake: two that lack the same entry would ask each other for ever.
	entries, err := g.store.readAround(req.First, applied+1, min(req.MaxBytes, repairBatch), g.store.repaired.fetched)
	if errors.Is(err, wal.ErrCompacted) || errors.Is(err, wal.ErrDamage) { // the snapshot may do
		return resp, nil
	}
	if err != nil {
		return nil, fmt.Errorf("group %s: %w", g.key, err)
	}
	for _, e := range entries {
		b, err := proto.Marshal(e)
		if err != nil {
			return nil, err
		}
		resp.Entries = append(resp.Entries, b)
	}
	resp.Hidden = int64(g.cursor.hiddenFor(g.host.Env, req.First+uint64(len(entries))-1))
	return resp, nil
}

// resumeReplica lets a replica go on after its log was mended. One that has stopped
// over the damage, or waits for a snapshot, is started again: behind another
// snapshot, if one is named.
func (h *Runtime) resumeReplica(g *Replica, behind wire.ToldSnapshot) error {
	stopped, err := Ask(h.Ctx, g, logRepaired{behind})
	if errors.Is(err, api.ErrClosed) || err == nil && !stopped {
		// One that runs fetches what is announced by itself, and cursors follow.
		return nil
	}
	if err != nil {
		return err
	}
	if behind.Index != 0 {
		st := g.Status()
		g.files.Pin(behind.Ref)
		defer g.files.Unpin(behind.Ref) // once it starts again, nothing is removed for g any more
		if _, err := h.fetch(g, behind.Ref, st.LeaderNode, hostenv.NodesOf(st.Voters), nil); err != nil {
			return err
		}
	}
	if err := h.Log.Health(); err != nil {
		return fmt.Errorf("group %s: start again: %w", g.key, err)
	}
	if _, err := Ask(h.Ctx, g, retireToRestart{}); err != nil {
		return err
	}
	return h.registry.Restart(g, behind)
}

// searchEnded says that awaitNewerSnapshot has asked all other replicas.
type searchEnded struct{}

func (searchEnded) handle(g *Replica) { g.snaps.SearchEnded(g.now) }

// logRepaired resumes deliveries, and answers whether the replica has to restart.
type logRepaired struct{ behind wire.ToldSnapshot }

func (r logRepaired) serve(g *Replica, reply func(bool, error)) {
	g.sessions.notify()
	runs := !g.health.HasFailed() && !g.health.AwaitsSnapshot()
	if runs && r.behind.Index <= g.state.Index && g.snaps.Lacks(r.behind.Index) { // it had given that one up
		g.carryOut(g.snaps.TakeNewest(g.snapshotFacts())) // or skipped it
		g.quietness.wakeUp(g, id.Node{})
		g.carryOut(g.snaps.WantAgain(g.snapshotFacts(), r.behind.Ref))
	}
	reply(!runs && !g.retired, nil)
}

// retireToRestart is the last step of a replica that is to be opened again.
type retireToRestart struct{}

func (retireToRestart) serve(g *Replica, reply func(struct{}, error)) {
	if g.disk.unanswered > 0 { // it may name a newer snapshot than the record that reopen finds
		reply(struct{}{}, fmt.Errorf("group %s: start again: %w: a write is under way", g.key, api.ErrBusy))
		return
	}
	if !g.takeOffline(true) {
		reply(struct{}{}, fmt.Errorf("group %s: %w", g.key, api.ErrClosed))
		return
	}
	reply(struct{}{}, nil)
}

// maxBackfill bounds the entries that are kept for a delivery meanwhile.
const maxBackfill = retention.LagBytes

// fetchRange asks the other replicas for the committed entries from first up to but
// without end: all of them, or none. The entry before first is of a term.
func (h *Runtime) fetchRange(g *Replica, first, end, term uint64) ([]*raftpb.Entry, error) {
	errs := []error{fmt.Errorf("group %s: no replica reached that has the entries from %d on", g.key, first)}
	for _, node := range h.otherMembers(g) {
		got, err := h.fetchRangeFrom(node, &g.key, first, end, term)
		if err == nil || errors.Is(err, errLargeGap) {
			return got, err
		}
		errs = append(errs, fmt.Errorf("from node %s: %w", node, err))
	}
	return nil, errors.Join(errs...)
}

// errLargeGap says that a backfill would be more than maxBackfill.
var errLargeGap = errors.New("too many bytes are missing")

// fetchRangeFrom is fetchRange from one node, which has the time of one call for each MiB.
func (h *Runtime) fetchRangeFrom(node id.Node, key *id.Group, first, end, term uint64) (got []*raftpb.Entry, err error) {
	ctx, cancel := h.Tasks.Within(h.Ctx, (maxBackfill>>20)*h.CallTimeout)
	defer cancel()
	for next, bytes := first, 0; next < end; next = first + uint64(len(got)) {
		resp, err := h.askEntries(ctx, h.CallTimeout, node, key, next)
		if err != nil {
			return nil, err
		}
		entries, err := wire.DecodeEntries(resp.Entries, next, term)
		if err != nil {
			return nil, err
		}
		if len(entries) == 0 {
			return nil, fmt.Errorf("group %s: entry %d is not there", *key, next)
		}
		for _, e := range entries {
			bytes, term = bytes+int(retention.Weight(uint64(len(e.GetData())))), e.GetTerm()
		}
		if bytes > maxBackfill {
			return nil, fmt.Errorf("group %s: entries %d to %d: %w", *key, first, end, errLargeGap)
		}
		got = append(got, entries...)
	}
	return got[:end-first], nil
}
