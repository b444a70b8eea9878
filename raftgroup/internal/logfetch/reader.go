package logfetch

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
)

// Log is one replica's log. Only Fetch and ReadEntries may wait for a disk.
type Log interface {
	// Cached returns entries from lo on, or none if lo is only on disk.
	Cached(lo, hi, maxBytes uint64) ([]*raftpb.Entry, error)
	// Fetch runs in a task. It returns the first entries of a request, as the log had them at one moment.
	Fetch(Request) ([]*raftpb.Entry, error)
	// ReadEntries runs in the step, after a fetch has failed.
	ReadEntries(lo, hi, maxBytes uint64) ([]*raftpb.Entry, error)
	Term(index uint64) (uint64, error)
	// Wake has a step call Reader.OnWake. It reports false if the replica steps no more.
	Wake() bool
}

// Request names the entries from First up to End, exclusive.
type Request struct {
	First, End uint64
	Whole      bool       // a part of them is of no use, so PieceReads does not apply
	Probe      bool       // only one append goes out. Further entries would hold the pool's memory for a round trip
	For        id.Replica // the member that needs them. Its new request replaces its earlier one
	Lane       Lane
}

// Reader is a replica's access to its log. Owned by the step.
type Reader struct {
	pool   *Pool
	log    Log
	pieces []*piece // at most one for each member
}

// NewReader returns a reader without pieces. A reader needs no closing, since the pool releases its pieces.
func NewReader(pool *Pool, log Log) Reader { return Reader{pool: pool, log: log} }

// IsIdle reports whether the reader has no piece. Only then can a new reader replace it: the step that a fetch wakes
// would not find the entries, and would fetch them again.
func (r *Reader) IsIdle() bool {
	if len(r.pieces) == 0 {
		return true
	}
	r.pool.mu.Lock()
	defer r.pool.mu.Unlock()
	return !slices.ContainsFunc(r.pieces, func(x *piece) bool { return x.stage != released })
}

// Read returns the first entries of a request, up to maxBytes but at least one. It returns none if they must be
// fetched. Any member's piece may serve the request, because Raft does not say for which follower it reads.
func (r *Reader) Read(req Request, maxBytes uint64) ([]*raftpb.Entry, error) {
	entries, err := r.log.Cached(req.First, req.End, maxBytes)
	if err != nil || len(entries) > 0 || len(r.pieces) == 0 {
		return entries, err
	}
	entries, hasFailed := r.take(req, maxBytes)
	if hasFailed {
		return r.log.ReadEntries(req.First, req.End, maxBytes)
	}
	return entries, nil
}

func (r *Reader) take(req Request, maxBytes uint64) (entries []*raftpb.Entry, hasFailed bool) {
	r.pool.mu.Lock()
	defer r.pool.unlockAndStart()
	x := r.findLocked(req)
	if x == nil {
		return nil, false
	}
	if x.stage == failed {
		r.pool.releaseLocked(x)
		return nil, true
	}
	rest := x.entries[req.First-x.First:]
	n := countWithin(rest[:min(uint64(len(rest)), req.End-req.First)], maxBytes)
	x.deadline = r.pool.clock.Now().Add(keepUnread)
	if n == len(rest) {
		r.pool.releaseLocked(x)
	}
	return rest[:n:n], false // Raft may append to it
}

// countWithin returns how many entries fit into maxBytes. The first one always does.
func countWithin(entries []*raftpb.Entry, maxBytes uint64) int {
	var bytes uint64
	for i, e := range entries {
		if bytes += entrySize(e); bytes > maxBytes && i > 0 {
			return i
		}
	}
	return len(entries)
}

// Prepare reports whether Read would return entries or an error. If not, it queues a fetch, after which the replica is woken.
func (r *Reader) Prepare(req Request) bool {
	if entries, err := r.log.Cached(req.First, req.First+1, 0); err != nil || len(entries) > 0 {
		return true
	}
	r.pool.mu.Lock()
	defer r.pool.unlockAndStart()
	if r.findLocked(req) != nil {
		return true
	}
	if i := slices.IndexFunc(r.pieces, func(x *piece) bool { return x.For == req.For && x.stage != released }); i >= 0 {
		switch x := r.pieces[i]; {
		case x.stage == running: // the replica asks again when that fetch wakes it
			return false
		case x.stage == queued && x.Lane == req.Lane:
			x.Request = req
			return false
		default:
			r.pool.releaseLocked(x)
		}
	}
	r.pieces = append(r.pieces, r.pool.enqueueLocked(req, r.log))
	return false
}

// findLocked returns a piece that serves a request, or nil.
func (r *Reader) findLocked(req Request) *piece {
	r.pieces = slices.DeleteFunc(r.pieces, func(x *piece) bool { return x.stage == released })
	for _, x := range r.pieces {
		if !x.serves(req) {
			continue
		}
		if x.stage == failed || x.isCurrent() {
			return x
		}
		r.pool.releaseLocked(x)
	}
	return nil
}

func (x *piece) serves(req Request) bool {
	switch {
	case x.stage != fetched && x.stage != failed:
		return false
	case x.Whole || req.Whole:
		return x.Request == req
	}
	return req.First == x.First || req.First > x.First && req.First-x.First < uint64(len(x.entries))
}

// isCurrent reports whether the log still has the piece's entries, which a new leader may have replaced. Two logs that
// have the same term at an index are equal up to that index.
func (x *piece) isCurrent() bool {
	last := x.entries[len(x.entries)-1]
	term, err := x.log.Term(last.GetIndex())
	return err == nil && term == last.GetTerm()
}

// OnWake starts the time after which unread pieces are released. On an overloaded node, a piece might otherwise
// expire each time before the step that it was fetched for.
func (r *Reader) OnWake() {
	r.pool.mu.Lock()
	defer r.pool.mu.Unlock()
	deadline := r.pool.clock.Now().Add(keepUnread)
	for _, x := range r.pieces {
		if x.stage != running && x.deadline.After(deadline) {
			x.deadline = deadline
		}
	}
}

// AwaitCapacity says that entries for a member wait for the link of a lane, so that WakeNext wakes this replica too.
// A replica whose entries are in the log's cache has no piece otherwise.
func (r *Reader) AwaitCapacity(member id.Replica, key Lane) {
	r.pool.mu.Lock()
	defer r.pool.mu.Unlock()
	r.pieces = slices.DeleteFunc(r.pieces, func(x *piece) bool { return x.stage == released })
	if !slices.ContainsFunc(r.pieces, func(x *piece) bool { return x.For == member }) {
		r.pieces = append(r.pieces, r.pool.addWaitingLocked(Request{For: member, Lane: key}, r.log))
	}
}

// WakeNext says that the link of a lane has capacity again. It wakes the other replica whose piece has waited the longest.
// That replica may have no append in flight, and would hold up the lane's queue until its next tick.
func (r *Reader) WakeNext(key Lane) {
	if !r.pool.inUse.Load() {
		return
	}
	var next *piece
	r.pool.mu.Lock()
	if l := r.pool.findLocked(key); l != nil {
		awaitsLink := func(x *piece) bool { return (x.stage == fetched || x.stage == waiting) && x.log != r.log }
		if i := slices.IndexFunc(l.started, awaitsLink); i >= 0 {
			next = l.started[i]
			l.started = append(without(l.started, next), next)
			if next.stage == waiting { // the replica asks again if the link is still full
				r.pool.releaseLocked(next)
			}
		}
	}
	r.pool.mu.Unlock()
	if next != nil {
		next.log.Wake()
	}
}
