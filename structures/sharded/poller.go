package sharded

import (
	"context"
	"errors"
	"sync"

	"github.com/copycat-replication/copycat"
	pb "github.com/copycat-replication/copycat/structures/internal/shardedpb"
)

// headPoller lets all watchers on a server share one long poll of a shard, so that idle watchers hold no RPCs.
type headPoller struct {
	mu       sync.Mutex
	sequence uint64 // the highest seen
	polling  *poll  // in flight, or nil
}

type poll struct {
	done     chan struct{}
	noQuorum error // why it failed, if that concerns all watchers; set before done closes
}

// await reports whether the shard is known to have an event after the given one. If not, it first waits for
// the end of one poll.
func (p *headPoller) await(ctx context.Context, rt *router, index uint32, after uint64) (known bool, err error) {
	p.mu.Lock()
	sequence, shared := p.sequence, p.polling
	if sequence <= after && shared == nil {
		p.polling = &poll{done: make(chan struct{})}
	}
	p.mu.Unlock()
	switch {
	case sequence > after:
		return true, nil
	case shared == nil:
		return false, p.poll(ctx, rt, &pb.Request{Type: pb.Request_AWAIT, Shard: index, Sequence: sequence})
	}
	select {
	case <-shared.done:
		return false, shared.noQuorum
	case <-ctx.Done():
		return false, ctx.Err()
	}
}

func (p *headPoller) poll(ctx context.Context, rt *router, req *pb.Request) error {
	resp, err := rt.ask(ctx, req)
	p.mu.Lock()
	defer p.mu.Unlock()
	if errors.Is(err, copycat.ErrNoQuorum) {
		p.polling.noQuorum = err
	}
	close(p.polling.done)
	p.sequence, p.polling = max(p.sequence, resp.GetHead().GetSequence()), nil
	return err
}
