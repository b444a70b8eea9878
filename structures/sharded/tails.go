package sharded

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/copycat-replication/copycat"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/structures/internal/kvstate"
)

// tails follows the changed keys of every shard for all watchers on a server, while there are any. It tells a
// watcher only of the shards that have events for it, and the watcher fetches those itself. So an idle watcher
// has no goroutine and no request, and a slow one delays nobody.
type tails struct {
	mu       sync.Mutex // also guards the watchers' places
	byPrefix kvstate.SpanIndex[*place]
	shards   []*tail
	ctx      context.Context // of the goroutines in shards
	stop     context.CancelFunc
}

// tail is the position in one shard.
type tail struct {
	sequence uint64 // the watchers have been told of all events up to here
	gaps     int    // the length of Head.Gaps
	noQuorum error  // why the last request failed, or nil
}

// add registers a watcher, which has just had an answer from every shard.
func (ts *tails) add(p *place) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if ts.byPrefix.IsEmpty() {
		ts.ctx, ts.stop = context.WithCancel(p.router.running)
		for _, sequence := range p.sequences {
			ts.startLocked(p.router, sequence)
		}
	}
	ts.growLocked(p.router, len(p.sequences))
	p.node = ts.byPrefix.Add(p.span, p)
	for index, t := range ts.shards {
		t.noQuorum = nil
		p.wantLocked(index, 0, t.sequence)
	}
}

// remove fixes a watcher's cursor, and stops following after the last one.
func (ts *tails) remove(p *place) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if p.node == nil {
		return
	}
	ts.byPrefix.Remove(p.node)
	p.sequences, p.node, p.feeds = p.cursorLocked(), nil, nil
	if ts.byPrefix.IsEmpty() {
		ts.stop()
		ts.shards = nil
	}
}

// growLocked follows added shards from their first event.
func (ts *tails) growLocked(rt *router, shards int) {
	for len(ts.shards) < min(shards, MaxShards) {
		ts.startLocked(rt, 0)
	}
}

func (ts *tails) startLocked(rt *router, after uint64) {
	ts.shards = append(ts.shards, &tail{sequence: after})
	go ts.follow(ts.ctx, rt, len(ts.shards)-1, after)
}

// follow polls one shard until ctx ends.
func (ts *tails) follow(ctx context.Context, rt *router, index int, after uint64) {
	for ctx = copycat.RequireQuorum(ctx); ctx.Err() == nil; {
		resp, err := rt.ask(ctx, &pb.Request{Type: pb.Request_EVENTS, Shard: uint32(index), Sequence: after, KeysOnly: true})
		skipped := errors.Is(err, ErrCompacted) // each watcher has to find out whether it is affected
		if skipped {
			resp, err = rt.ask(ctx, &pb.Request{Type: pb.Request_HEAD, Shard: uint32(index)})
		}
		ts.mu.Lock()
		switch {
		case ctx.Err() != nil: // ts.shards may belong to later watchers
		case err != nil:
			ts.failLocked(index, err)
		default:
			ts.growLocked(rt, int(resp.Head.GetShards()))
			after = ts.tellLocked(index, resp, skipped)
		}
		ts.mu.Unlock()
		if err != nil {
			_ = pace.Sleep(ctx, tick)
		}
	}
}

func (ts *tails) failLocked(index int, err error) {
	if !errors.Is(err, copycat.ErrNoQuorum) {
		ts.byPrefix.All(func(p *place) { p.stop(fmt.Errorf("shard %d: %w", index, err)) })
		return
	}
	if ts.shards[index].noQuorum == nil {
		ts.byPrefix.All(func(p *place) { p.wake.Notify() })
	}
	ts.shards[index].noQuorum = err
}

// tellLocked passes a response on, and returns the shard's new position. Events that the response has skipped,
// a new epoch and arriving keys concern all watchers.
func (ts *tails) tellLocked(index int, resp *pb.Response, everybody bool) uint64 {
	t, head, gaps := ts.shards[index], resp.Head.GetSequence(), resp.Head.GetGaps()
	through := head
	if len(gaps) > t.gaps {
		everybody, through = true, max(head, gaps[len(gaps)-1]-1) // a watcher may be ahead, in the lost history
	}
	for _, e := range resp.Events {
		everybody = everybody || e.Arrival != nil
	}
	if everybody {
		ts.byPrefix.All(func(p *place) { p.wantLocked(index, t.sequence, through) })
	} else {
		for _, e := range resp.Events {
			ts.byPrefix.Containing(string(e.Entry.GetKey()), func(p *place) { p.wantLocked(index, e.Sequence-1, e.Sequence) })
		}
	}
	*t = tail{sequence: head, gaps: len(gaps)}
	return head
}

// quorumErrorLocked returns an error if a shard has no quorum.
func (ts *tails) quorumErrorLocked() error {
	for _, t := range ts.shards {
		if t.noQuorum != nil {
			return t.noQuorum
		}
	}
	return nil
}
