package sharded

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/structures/internal/shard"
)

const (
	// unknownSession is Request.Session for a server that has not named its session.
	unknownSession = math.MaxUint64
	// maxDoubts bounds a shard's doubts. From there on, a request for any of its keys settles them all.
	maxDoubts = 1024
)

// doubt is an attempt of a write that may still commit. See "Abandoned writes" in the package comment.
type doubt struct {
	point   uint64
	shard   uint32
	session uint64 // the only one in which it can commit
	arrived bool   // the server has seen the attempt end
}

// ledger is what a router knows about its writes to one shard.
type ledger struct {
	pending atomic.Bool // there are doubts

	mu       sync.Mutex
	sessions map[string]uint64 // by node, as last reported
	doubts   []*doubt
}

// bind returns a copy of a write request that names the server's session.
func (l *ledger) bind(req *pb.Request, node string) *pb.Request {
	l.mu.Lock()
	defer l.mu.Unlock()
	bound := *req
	bound.Session = cmp.Or(l.sessions[node], unknownSession)
	return &bound
}

// learn records the session in a server's answer to a write.
func (l *ledger) learn(node string, session uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.sessions == nil || len(l.sessions) > MaxShards { // forgets the servers that have left
		l.sessions = map[string]uint64{}
	}
	l.sessions[node] = session
}

// newDoubt describes a bound write with an unknown outcome. It returns nil if the write names no session,
// because the server refuses such a write.
func newDoubt(bound *pb.Request, resp *pb.Response) *doubt {
	if bound.Session == unknownSession {
		return nil
	}
	point, _ := shard.WritePoint(bound.Command.Write)
	return &doubt{point: point, shard: bound.Shard, session: bound.Session, arrived: resp.Session == bound.Session}
}

func (l *ledger) add(d *doubt) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.doubts = append(l.doubts, d)
	l.pending.Store(true)
}

// concerning returns the doubts that precede a request for a point. shardset.EndPoint stands for all points.
func (l *ledger) concerning(point uint64) []*doubt {
	if !l.pending.Load() {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	all := point == shardset.EndPoint || len(l.doubts) >= maxDoubts
	return slices.DeleteFunc(slices.Clone(l.doubts), func(d *doubt) bool { return !all && d.point != point })
}

// coveredBy returns the doubts that a fence for d settles if it begins now.
func (l *ledger) coveredBy(d *doubt) map[*doubt]bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	covered := map[*doubt]bool{d: true}
	for _, other := range l.doubts {
		if other.session == d.session && (other.arrived || !d.arrived) {
			covered[other] = true
		}
	}
	return covered
}

func (l *ledger) remove(settled map[*doubt]bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.doubts = slices.DeleteFunc(l.doubts, func(d *doubt) bool { return settled[d] })
	l.pending.Store(len(l.doubts) > 0)
}

// settle returns when each failed write to a point of a shard has committed or never will.
func (rt *router) settle(ctx context.Context, index uint32, point uint64) error {
	l := &rt.ledgers[index]
	for doubts := l.concerning(point); len(doubts) > 0; {
		d := doubts[0]
		covered := l.coveredBy(d)
		fence := &pb.Request{Type: pb.Request_FENCE, Shard: index, Session: d.session, Arrived: d.arrived}
		if _, err := rt.follow(ctx, &attempts{req: fence}, d.point); err != nil {
			return err
		}
		l.remove(covered)
		doubts = slices.DeleteFunc(doubts, func(d *doubt) bool { return covered[d] })
	}
	return nil
}
