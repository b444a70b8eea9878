package hostenv

import (
	"cmp"
	"context"
	"maps"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

const (
	// A neighbor has neighborRoundTrips to the leader plus neighborMargin to answer, and at most maxNeighborWait.
	neighborRoundTrips = 2
	neighborMargin     = 20 * time.Millisecond
	maxNeighborWait    = 800 * time.Millisecond
)

// AskNeighborFirst asks a neighbor that can get a distant leader's answer sooner than this node. It also asks the
// leader if the neighbor fails, is late, or was late the last time. The first success counts, and only the leader's
// error is returned. neighbor may be zero.
func (e *Env) AskNeighborFirst(ctx context.Context, neighbor, leader id.Node, method uint16, req, resp wire.ProtoMessage) error {
	if neighbor.IsZero() {
		return e.Ask(ctx, leader, method, req, resp)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r := round{env: e, method: method, request: grouplog.Marshal(req)}
	r.askOnce(ctx, neighbor)
	if e.slowNeighbors.has(neighbor) {
		r.askOnce(ctx, leader)
	}
	rtt, _ := e.RTT(leader)
	began, wait := e.Clock.Now(), min(neighborRoundTrips*rtt+neighborMargin, maxNeighborWait)
	for ; ctx.Err() == nil && !r.abandoned; wait = e.CallTimeout {
		if c := r.nextWithin(ctx, wait); c != nil {
			err := c.decode(resp)
			if err == nil && c.node == neighbor {
				e.slowNeighbors.remove(neighbor)
			}
			if err == nil || c.node == leader {
				return err
			}
		}
		// A prompt refusal costs next to nothing.
		if now := e.Clock.Now(); now.Sub(began) >= neighborMargin {
			e.slowNeighbors.add(neighbor, now)
		}
		r.askOnce(ctx, leader)
	}
	return CallError{cmp.Or(ctx.Err(), api.ErrClosed)}
}

// slowNeighbors are those that have been late, and have not been faster than a leader since.
type slowNeighbors struct {
	mu    sync.Mutex
	since map[id.Node]time.Time
}

func (s *slowNeighbors) has(node id.Node) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, slow := s.since[node]
	return slow
}

// add also forgets old entries, whose nodes may have left.
func (s *slowNeighbors) add(node id.Node, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.since, func(_ id.Node, since time.Time) bool { return now.Sub(since) >= avoidStalled })
	lazymap.Put(&s.since, node, now)
}

func (s *slowNeighbors) remove(node id.Node) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.since, node)
}
