// Package value provides a replicated atomic value and a counter. A change that returns an error has had no
// effect, unless the error matches structures.ErrOutcomeUnknown. See docs/structures/coordination.md.
package value

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/valuepb"
)

// ErrConflict means that CompareAndSwap found another revision or count than expected.
var ErrConflict = errors.New("comparison failed")

// Entry is a value at one revision. Before the first write both fields are zero.
type Entry[T any] struct {
	Value    T
	Revision uint64 // counts the writes, and jumps after a restore, a recovery or a re-creation
}

// Value is a handle on an atomic value. It is safe for concurrent use.
type Value[T any] struct {
	register register
	values   base.Values[T]
}

// Open opens the named value, and creates it if necessary.
func Open[T any](ctx context.Context, cc copycat.CopyCat, name string, opts ...Option) (*Value[T], error) {
	o, _ := base.ApplyOptions(options{base.Config{Limit: base.Limit{Option: "value.WithMaxValueBytes"}}}, opts) // a nil option is skipped
	values, err := base.NewValues[T](o.Codec)
	if err != nil {
		return nil, fmt.Errorf("value: open: %w", err)
	}
	r, err := openRegister(ctx, cc, base.Value, name, o)
	if err != nil {
		return nil, err
	}
	return &Value[T]{r, values.Within(o.Limit).Guarding(o.Config)}, nil
}

// Get reads the value, linearizably by default. With structures.ErrDecode the revision is still valid.
func (v *Value[T]) Get(ctx context.Context, level ...copycat.ReadLevel) (Entry[T], error) {
	state, err := v.register.get(ctx, level)
	if err != nil {
		return Entry[T]{}, err
	}
	return v.decode("get", state)
}

// Set replaces the value and returns the new revision.
func (v *Value[T]) Set(ctx context.Context, value T) (uint64, error) {
	return v.write(ctx, "set", value, valuepb.Command{Op: valuepb.Command_SET})
}

// CompareAndSwap is Set if the value is at the given revision. Otherwise it returns the actual revision
// and ErrConflict. It erases no field that T lacks: see [WithDiscardUnknown].
func (v *Value[T]) CompareAndSwap(ctx context.Context, revision uint64, value T) (uint64, error) {
	const op = "compare and swap"
	if err := v.checkRewrite(ctx, revision); err != nil {
		return 0, v.register.Wrap(op, err)
	}
	return v.write(ctx, op, value, valuepb.Command{Op: valuepb.Command_SET_IF_REVISION, IfRevision: revision})
}

// checkRewrite catches up if the local copy is behind the revision, which the caller may have read on another node.
func (v *Value[T]) checkRewrite(ctx context.Context, revision uint64) error {
	if !v.values.ChecksRewrites() {
		return nil
	}
	var state valuepb.State
	get := func() { state = v.register.machine.state }
	err := v.register.View(get)
	if err == nil && state.Revision < revision {
		err = v.register.Read(ctx, nil, get)
	}
	if err != nil || state.Revision != revision {
		return err
	}
	return v.values.CheckRewrite(state.Value)
}

// Watch yields the present entry, and then each later one. A watcher that lags skips to the present entry,
// which shows as a gap in the revisions. Every error but structures.ErrDecode ends the sequence.
func (v *Value[T]) Watch(ctx context.Context) iter.Seq2[Entry[T], error] {
	return func(yield func(Entry[T], error) bool) {
		if err := v.register.watch(ctx, func(s valuepb.State) bool { return yield(v.decode("watch", s)) }); err != nil {
			yield(Entry[T]{}, err)
		}
	}
}

// Position returns a position that covers this handle's completed calls, for copycat.AtLeast.
func (v *Value[T]) Position() copycat.Position { return v.register.Subscription().Position() }

// Close closes the handle, and ends its watches with structures.ErrClosed.
func (v *Value[T]) Close(ctx context.Context) error { return v.register.Close(ctx) }

func (v *Value[T]) write(ctx context.Context, op string, value T, cmd valuepb.Command) (revision uint64, err error) {
	if cmd.Value, err = v.values.Encode(value); err != nil {
		return 0, v.register.Wrap(op, err)
	}
	state, err := v.register.change(ctx, op, cmd)
	return state.Revision, err
}

func (v *Value[T]) decode(op string, state valuepb.State) (Entry[T], error) {
	if state.Revision == 0 {
		return Entry[T]{}, nil
	}
	value, err := v.values.Decode(state.Value)
	return Entry[T]{value, state.Revision}, v.register.Wrap(op, err)
}
