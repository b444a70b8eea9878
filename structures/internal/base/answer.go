package base

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/inquiry"
	"github.com/copycat-replication/copycat/internal/control/mirror"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/structures"
)

// Stored is the Values of an Answerer, which sees the stored bytes whatever the program's codec is.
var Stored = Values[string]{codec: copycat.DefaultCodec[string]()}

// offering is a handle's entry in its node's registry.
type offering struct {
	mu       sync.Mutex
	registry *inquiry.Registry // nil until it is published
	offer    inquiry.Offer
	ended    bool
}

// Offer lets f answer the data commands of copycat until the handle stops. ring seals them if the subscription
// has no keyring of its own.
func (h *handle) Offer(f inquiry.Answerer, ring *copycat.Keyring) {
	switch sub := h.sub.(type) {
	case *mirror.Subscription:
		sub.Offer(f)
	case *copycat.Subscription:
		o := &h.offering
		o.mu.Lock()
		defer o.mu.Unlock()
		registry, own := node.Offers(sub)
		if registry == nil || o.ended {
			return
		}
		if own != nil {
			ring = own
		}
		o.registry, o.offer = registry, inquiry.Offer{Structure: *copycat.NamedID(h.name), Kind: h.format.Kind.String(), Ring: ring, Answer: h.yielding(f)}
		registry.Publish(&o.offer)
	}
}

// currentWithin is how long a copy may take to become current before it leaves a request to another.
const currentWithin = 2 * time.Second

// yielding makes f leave a request to another copy if this one has stopped, lags or is cut off. It finds that
// out before a write is proposed, because afterwards the write cannot be repeated.
func (h *handle) yielding(f inquiry.Answerer) inquiry.Answerer {
	return func(ctx context.Context, req inquiry.Request, yield func(inquiry.Row) error) (string, error) {
		checking, cancel := context.WithTimeout(ctx, currentWithin)
		defer cancel()
		if h.ReadDelay() == 0 && h.Sync(checking, nil) != nil { // the check would cost a second delay
			return "", inquiry.ErrUnanswered
		}
		if !req.Writes() { // a write would end with an unknown outcome
			ctx = copycat.RequireQuorum(ctx)
		}
		cursor, err := f(ctx, req, yield)
		failed := h.Err() != nil || errors.Is(err, structures.ErrClosed) || errors.Is(err, copycat.ErrClosed) || errors.Is(err, copycat.ErrNoQuorum) ||
			!req.Writes() && cursor == "" && errors.Is(err, context.DeadlineExceeded)
		if err != nil && failed && !errors.Is(err, structures.ErrOutcomeUnknown) {
			return "", inquiry.ErrUnanswered
		}
		return cursor, err
	}
}

func (o *offering) withdraw() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.ended = true; o.registry != nil {
		o.registry.Withdraw(&o.offer)
	}
}
