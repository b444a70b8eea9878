package logfetch

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const (
	// PieceBytes bounds the size of one fetch, which always returns one entry, however large.
	PieceBytes = 1 << 20
	// PieceReads bounds its time, because each small entry may cost a disk read of its own.
	PieceReads = 128

	// maxRunning bounds the fetches in flight on a node, and maxRunningInLane those of one lane.
	maxRunning       = 16
	maxRunningInLane = 8
	// leastLimit leaves other lanes some memory beside one whose pieces wait for a slow link.
	leastLimit = 4 * PieceBytes
	// hungAfter is how long a fetch may take, and how long its piece may then wait for the replica's step.
	hungAfter = 15 * time.Second
	// keepUnread is how long a piece stays after the step has seen it, or has last read from it.
	keepUnread = 2 * time.Second
)

// Lane is a queue of fetches. Lanes share the pool evenly, so one node's long catch-up delays neither another node's
// nor a more urgent one.
type Lane struct {
	Node  id.Node // that needs the entries
	Class Class
}

// Class separates the fetches for one node.
type Class uint8

// The classes of fetches.
const (
	Bulk    Class = iota
	Recent        // the end of a log, which a commit may wait for
	Catalog       // the catalog's log, which all other groups wait for
)

// stage is how far a piece has come. It only moves forward.
type stage uint8

const (
	queued   stage = iota // in lane.queued
	running               // in lane.started, as are the next three
	fetched               // it has entries
	failed                // the step must read for itself
	waiting               // it fetches nothing, and only holds the replica's turn: see Reader.AwaitCapacity
	released              // only its Reader still lists it
)

// piece is one fetch and its result. Pool.mu guards it, but a running piece's request does not change.
type piece struct {
	Request
	log      Log
	lane     *lane
	stage    stage
	entries  []*raftpb.Entry
	bytes    int64     // that count against the limit; PieceBytes while it runs
	deadline time.Time // of a started piece
}

type lane struct {
	Lane
	queued, started []*piece
	running         int
	bytes           int64
}

// Pool runs a node's fetches and bounds their memory. It is safe for concurrent use. Each reader of a replica has at
// most one piece, which bounds the queues.
type Pool struct {
	limit int64
	clock api.Clock
	spawn func(task func()) bool

	inUse atomic.Bool // there are pieces. Every acknowledgement reads it

	mu      sync.Mutex
	lanes   []*lane // those with pieces, the least recently served one first
	running int
	bytes   int64
}

// NewPool returns a pool that starts no fetch while its pieces take limit bytes. spawn starts a task, unless the node is closing.
func NewPool(limit int64, clock api.Clock, spawn func(task func()) bool) *Pool {
	return &Pool{limit: max(limit, leastLimit), clock: clock, spawn: spawn}
}

// Tick gives up the fetches that hang, and releases the pieces that nobody reads.
func (p *Pool) Tick() {
	var hung, unread []*piece
	p.mu.Lock()
	now := p.clock.Now()
	for _, l := range p.lanes {
		for _, x := range l.started {
			switch {
			case now.Before(x.deadline):
			case x.stage == running:
				hung = append(hung, x)
			default:
				unread = append(unread, x)
			}
		}
	}
	for _, x := range unread {
		p.releaseLocked(x)
	}
	p.unlockAndStart()
	for _, x := range hung {
		p.finish(x, nil)
	}
}

func (p *Pool) enqueueLocked(req Request, log Log) *piece {
	l := p.openLocked(req.Lane)
	x := &piece{Request: req, log: log, lane: l}
	l.queued = append(l.queued, x)
	return x
}

// addWaitingLocked adds a piece that only waits for its turn in Reader.WakeNext.
func (p *Pool) addWaitingLocked(req Request, log Log) *piece {
	l := p.openLocked(req.Lane)
	x := &piece{Request: req, log: log, lane: l, stage: waiting, deadline: p.clock.Now().Add(keepUnread)}
	l.started = append(l.started, x)
	p.inUse.Store(true)
	return x
}

// openLocked returns a lane, to which the caller must add a piece.
func (p *Pool) openLocked(key Lane) *lane {
	l := p.findLocked(key)
	if l == nil {
		l = &lane{Lane: key}
		p.lanes = append(p.lanes, l)
	}
	return l
}

func (p *Pool) findLocked(key Lane) *lane {
	if i := slices.IndexFunc(p.lanes, func(l *lane) bool { return l.Lane == key }); i >= 0 {
		return p.lanes[i]
	}
	return nil
}

// unlockAndStart ends each change of the pool. It starts the fetches that the change has made possible.
func (p *Pool) unlockAndStart() {
	var due []*piece
	for l := p.nextLaneLocked(); l != nil; l = p.nextLaneLocked() {
		x := l.queued[0]
		l.queued, l.started = without(l.queued, x), append(l.started, x)
		p.lanes = append(without(p.lanes, l), l)
		x.stage, x.deadline = running, p.clock.Now().Add(hungAfter)
		p.running++
		l.running++
		p.countLocked(x, PieceBytes)
		due = append(due, x)
	}
	p.mu.Unlock()
	for _, x := range due {
		if !p.spawn(func() { p.fetch(x) }) {
			p.finish(x, nil)
		}
	}
}

func (p *Pool) fetch(x *piece) {
	entries, err := x.log.Fetch(x.Request)
	if err != nil {
		entries = nil // the step's own read meets the error
	}
	p.finish(x, entries)
}

// nextLaneLocked returns the lane that may start a fetch and holds the least memory, or nil. A lane must hold
// less than the pool has free, so one lane takes at most half of the limit.
func (p *Pool) nextLaneLocked() (next *lane) {
	if p.running == maxRunning {
		return nil
	}
	for _, l := range p.lanes {
		mayStart := len(l.queued) > 0 && l.running < maxRunningInLane && l.bytes < p.limit-p.bytes
		if mayStart && (next == nil || l.bytes < next.bytes) {
			next = l
		}
	}
	return next
}

// finish ends a fetch, unless Tick has given it up. Without entries it has failed.
func (p *Pool) finish(x *piece, entries []*raftpb.Entry) {
	var bytes int64
	for _, e := range entries {
		bytes += int64(entrySize(e))
	}
	p.mu.Lock()
	if x.stage != running {
		p.mu.Unlock()
		return
	}
	x.stage, x.entries, x.deadline = fetched, entries, p.clock.Now().Add(hungAfter)
	if len(entries) == 0 {
		x.stage = failed
	}
	p.running--
	x.lane.running--
	p.countLocked(x, bytes)
	p.unlockAndStart()
	if !x.log.Wake() {
		p.mu.Lock()
		p.releaseLocked(x)
		p.unlockAndStart()
	}
}

func (p *Pool) countLocked(x *piece, bytes int64) {
	p.bytes += bytes - x.bytes
	x.lane.bytes += bytes - x.bytes
	x.bytes = bytes
	p.inUse.Store(len(p.lanes) > 0)
}

// releaseLocked forgets a piece that is not running.
func (p *Pool) releaseLocked(x *piece) {
	l := x.lane
	if x.stage == queued {
		l.queued = without(l.queued, x)
	} else {
		l.started = without(l.started, x)
	}
	if len(l.queued)+len(l.started) == 0 {
		p.lanes = without(p.lanes, l)
	}
	p.countLocked(x, 0)
	x.stage, x.entries = released, nil
}

func without[T comparable](list []T, item T) []T {
	if i := slices.Index(list, item); i >= 0 {
		return slices.Delete(list, i, i+1)
	}
	return list
}

// entrySize counts an entry as the log does.
func entrySize(e *raftpb.Entry) uint64 { return uint64(len(e.GetData())) + 48 }
