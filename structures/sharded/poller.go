package sharded

import (
	"context"
	"sync"

	pb "github.com/copycat-replication/copycat/structures/internal/shardedpb"
)

// headPoller lets all watchers on a server share one long poll of a shard, so that idle watchers hold no RPCs.
type headPoller struct {
	mu       sync.Mutex
	sequence uint64        // the highest seen
	polling  chan struct{} // closed when the poll in flight ends; nil if there is none
}

// await returns when the shard has an event after the given one.
func (p *headPoller) await(ctx context.Context, rt *router, index uint32, after uint64) error {
	for {
		p.mu.Lock()
		sequence, polling := p.sequence, p.polling
		if sequence <= after && polling == nil {
			p.polling = make(chan struct{})
		}
		p.mu.Unlock()
		switch {
		case sequence > after:
			return nil
		case polling == nil:
			if err := p.poll(ctx, rt, &pb.Request{Type: pb.Request_AWAIT, Shard: index, Sequence: sequence}); err != nil {
				return err
			}
		default:
			select {
			case <-polling:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
}

func (p *headPoller) poll(ctx context.Context, rt *router, req *pb.Request) error {
	resp, err := rt.ask(ctx, req)
	p.mu.Lock()
	defer p.mu.Unlock()
	close(p.polling)
	p.sequence, p.polling = max(p.sequence, resp.GetHead().GetSequence()), nil
	return err
}
