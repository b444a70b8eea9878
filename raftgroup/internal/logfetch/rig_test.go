package logfetch

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
)

var (
	errCorrupt = errors.New("corrupt")
	errOutside = errors.New("outside the log")
)

// entries returns those from lo up to hi, each of which counts size bytes at least.
func entries(lo, hi, term uint64, size int) (list []*raftpb.Entry) {
	data := make([]byte, max(size-48, 1))
	for i := lo; i < hi; i++ {
		list = append(list, &raftpb.Entry{Index: new(i), Term: new(term), Data: data})
	}
	return list
}

// rig is a node whose tasks run when the test says so.
type rig struct {
	t       *testing.T
	pool    *Pool
	now     time.Time
	tasks   []func()
	closing bool
}

func newRig(t *testing.T, limit int64) *rig {
	r := &rig{t: t}
	r.pool = NewPool(limit, r, func(task func()) bool {
		if !r.closing {
			r.tasks = append(r.tasks, task)
		}
		return !r.closing
	})
	return r
}

func (r *rig) Now() time.Time { return r.now }

func (r *rig) pass(d time.Duration) {
	r.now = r.now.Add(d)
	r.pool.Tick()
}

func (r *rig) runOne() {
	task := r.tasks[0]
	r.tasks = r.tasks[1:]
	task()
}

func (r *rig) runAll() {
	for len(r.tasks) > 0 {
		r.runOne()
	}
}

func (r *rig) expectEmpty() {
	r.t.Helper()
	if p := r.pool; p.bytes != 0 || p.running != 0 || len(p.lanes) > 0 {
		r.t.Errorf("the pool has %d bytes, %d fetches and %d lanes", p.bytes, p.running, len(p.lanes))
	}
}

const (
	lastIndex = 20
	cachedAt  = 17
	quarter   = PieceBytes / 4 // the size of each entry
)

// replica has a log whose last entries are cached.
type replica struct {
	Reader
	stored                    []*raftpb.Entry
	corrupt, closed           bool
	fetches, ownReads, wakeUp int
}

var storedLog = entries(1, lastIndex+1, 1, quarter)

func (r *rig) replica() *replica {
	g := &replica{stored: storedLog}
	g.Reader = NewReader(r.pool, g)
	return g
}

func (g *replica) slice(lo, hi, maxBytes uint64) []*raftpb.Entry {
	list := g.stored[lo-1 : hi-1]
	return list[:countWithin(list, maxBytes)]
}

func (g *replica) Cached(lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	switch {
	case hi > uint64(len(g.stored))+1:
		return nil, errOutside
	case lo < cachedAt:
		return nil, nil
	}
	return g.slice(lo, hi, maxBytes), nil
}

func (g *replica) Fetch(req Request) ([]*raftpb.Entry, error) {
	if g.fetches++; g.corrupt {
		return nil, errCorrupt
	}
	return g.slice(req.First, req.End, PieceBytes), nil
}

func (g *replica) ReadEntries(lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	if g.ownReads++; g.corrupt {
		return nil, errCorrupt
	}
	return g.slice(lo, hi, maxBytes), nil
}

func (g *replica) Term(index uint64) (uint64, error) {
	if index > uint64(len(g.stored)) {
		return 0, errOutside
	}
	return g.stored[index-1].GetTerm(), nil
}

func (g *replica) Wake() bool {
	g.wakeUp++
	return !g.closed
}

// read describes what Read returns.
func (g *replica) read(req Request, maxBytes uint64) string {
	list, err := g.Read(req, maxBytes)
	switch {
	case err != nil:
		return err.Error()
	case len(list) == 0:
		return "nothing"
	}
	return fmt.Sprintf("%d-%d", list[0].GetIndex(), list[len(list)-1].GetIndex())
}

// from requests the log from an index on, for a member on the node of the same number.
func from(first uint64, member byte) Request {
	return Request{First: first, End: lastIndex + 1, For: id.Replica(member), Lane: Lane{Node: id.Node{member}}}
}

func equal[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}
