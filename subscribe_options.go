package copycat

import (
	"context"
	"fmt"

	"github.com/copycat-replication/copycat/raftgroup"
)

// SubscribeOption configures SubscribeWith.
type SubscribeOption func(*subscribeRequest) error

// subscribeRequest carries the arguments of SubscribeWith through CopyCat.Subscribe, so that they also
// pass through a caller's wrapper of that interface.
type subscribeRequest struct {
	StateMachine
	ctx        context.Context
	config     raftgroup.SubscriptionConfig
	allocation []AllocationOption
	feed       *feedBinding
}

// WithAllocation sets the options of the structure if this call creates it. An existing one keeps its own.
func WithAllocation(opts ...AllocationOption) SubscribeOption {
	return func(r *subscribeRequest) error {
		r.allocation = append(r.allocation, opts...)
		return nil
	}
}

// SubscribeWith is CopyCat.Subscribe with a context and options. ctx bounds the call, not the subscription.
//
// Log time, timers and sessions need support from every member of the structure's group. SubscribeWith
// waits until that is established, or returns an *UpgradeError. Subscribe does not wait: its subscription
// ends with that error instead.
func SubscribeWith(ctx context.Context, cc CopyCat, id *ID, machine StateMachine, opts ...SubscribeOption) (*Subscription, error) {
	if machine == nil {
		return nil, fmt.Errorf("structure %s: %w", id, ErrNoProvider)
	}
	req := newSubscribeRequest(ctx, machine)
	for _, opt := range opts {
		if opt == nil {
			continue
		}
		if err := opt(req); err != nil {
			return nil, fmt.Errorf("structure %s: %w", id, err)
		}
	}
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("structure %s: %w", id, err)
	}
	if req.feed != nil {
		return req.feed.bind(func() (*Subscription, error) { return cc.Subscribe(id, req) })
	}
	sub, err := cc.Subscribe(id, req)
	if err != nil || sub == nil || sub.sub == nil { // cc may be a mock
		return sub, err
	}
	if err := sub.sub.AwaitLevel(ctx); err != nil {
		_ = sub.Unsubscribe(ctx) // it ends even if ctx has
		return nil, fmt.Errorf("subscribe: %w", err)
	}
	return sub, nil
}

func newSubscribeRequest(ctx context.Context, machine StateMachine) *subscribeRequest {
	return &subscribeRequest{StateMachine: machine, ctx: ctx, config: raftgroup.SubscriptionConfig{Machine: machine}}
}
