package value

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/valuepb"
)

// ErrOverflow means that Add would leave the range of int64.
var ErrOverflow = errors.New("counter overflow")

// Counter is a handle on an int64 that starts at zero. It is safe for concurrent use.
type Counter struct{ register register }

// OpenCounter opens the named counter, and creates it if necessary. It accepts neither WithCodec nor
// WithMaxValueBytes.
func OpenCounter(ctx context.Context, cc copycat.CopyCat, name string, opts ...Option) (*Counter, error) {
	o, _ := base.ApplyOptions(options{}, opts) // a nil option is skipped
	if o.Codec != nil {
		return nil, fmt.Errorf("counter: open: %w: a counter has no codec", structures.ErrInvalid)
	}
	if o.Limit.IsChosen() {
		return nil, fmt.Errorf("counter: open: %w: a counter has no limit on values", structures.ErrInvalid)
	}
	r, err := openRegister(ctx, cc, base.Counter, name, o)
	if err != nil {
		return nil, err
	}
	return &Counter{r}, nil
}

// Get reads the count, linearizably by default.
func (c *Counter) Get(ctx context.Context, level ...copycat.ReadLevel) (int64, error) {
	state, err := c.register.get(ctx, level)
	return state.Count, err
}

// Add adds delta and returns the new count. Concurrent calls never conflict.
func (c *Counter) Add(ctx context.Context, delta int64) (int64, error) {
	state, err := c.register.change(ctx, "add", valuepb.Command{Op: valuepb.Command_ADD, Count: delta})
	return state.Count, err
}

// Set replaces the count.
func (c *Counter) Set(ctx context.Context, count int64) error {
	_, err := c.register.change(ctx, "set", valuepb.Command{Op: valuepb.Command_SET, Count: count})
	return err
}

// CompareAndSwap is Set if the count is old, and returns ErrConflict otherwise.
func (c *Counter) CompareAndSwap(ctx context.Context, old, count int64) error {
	_, err := c.register.change(ctx, "compare and swap", valuepb.Command{Op: valuepb.Command_SET_IF_COUNT, IfCount: old, Count: count})
	return err
}

// Watch works like Value.Watch.
func (c *Counter) Watch(ctx context.Context) iter.Seq2[Entry[int64], error] {
	return func(yield func(Entry[int64], error) bool) {
		report := func(s valuepb.State) bool { return yield(Entry[int64]{s.Count, s.Revision}, nil) }
		if err := c.register.watch(ctx, report); err != nil {
			yield(Entry[int64]{}, err)
		}
	}
}

// Position returns a position that covers this handle's completed calls, for copycat.AtLeast.
func (c *Counter) Position() copycat.Position { return c.register.Subscription().Position() }

// Close closes the handle, and ends its watches with structures.ErrClosed.
func (c *Counter) Close(ctx context.Context) error { return c.register.Close(ctx) }
