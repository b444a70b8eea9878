// Package election elects one leader among an application's processes. It is independent of Raft
// leadership. See docs/structures/coordination.md.
package election

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/claims"
	"github.com/copycat-replication/copycat/structures/internal/lease"
)

// ErrNoLeader means that the election has no candidate.
var ErrNoLeader = errors.New("no leader")

// Leader describes the winner of an election.
type Leader[T any] struct {
	Value T
	Term  uint64 // greater than every earlier leader's; zero if nobody leads
}

// Election is a handle on an election whose candidates publish a T. It is safe for concurrent use.
type Election[T any] struct {
	list   *claims.List
	values base.Values[T]
}

// Open opens the named election, and creates it if necessary.
func Open[T any](ctx context.Context, cc copycat.CopyCat, name string, opts ...Option) (*Election[T], error) {
	o, _ := base.ApplyOptions(options{Config: claims.Defaults(base.Election, name)}, opts) // a nil option is skipped
	values, err := base.NewValues[T](o.Codec)
	if err != nil {
		return nil, fmt.Errorf("election: open: %w", err)
	}
	list, err := claims.Open(ctx, cc, o.Config)
	if err != nil {
		return nil, err
	}
	e := &Election[T]{list, values}
	list.Offer(e.answer, nil)
	return e, nil
}

// Campaign waits until the caller leads. Candidates win in the order in which they were committed.
// A candidate that loses its session queues again. ctx bounds the wait, not the leadership. After an
// error the candidacy is withdrawn in the background.
func (e *Election[T]) Campaign(ctx context.Context, value T) (*Leadership[T], error) {
	data, err := e.values.Encode(value)
	if err != nil {
		return nil, e.list.Wrap("campaign", err)
	}
	own, err := e.list.Acquire(ctx, claims.Request{Value: data})
	if err != nil {
		return nil, e.list.Wrap("campaign", err)
	}
	return &Leadership[T]{e, own}, nil
}

// Leader returns the present leader or ErrNoLeader. It is linearizable by default.
func (e *Election[T]) Leader(ctx context.Context, level ...copycat.ReadLevel) (Leader[T], error) {
	head, length, err := e.list.First(ctx, level, 1)
	if err == nil && length == 0 {
		err = ErrNoLeader
	}
	if err != nil {
		return Leader[T]{}, e.list.Wrap("leader", err)
	}
	return e.decode("leader", head[0])
}

// Observe yields the present leader, and then each change of leader or value. Term is zero while nobody
// leads. An observer that lags skips to the present leader. Every error but structures.ErrDecode ends
// the sequence.
func (e *Election[T]) Observe(ctx context.Context) iter.Seq2[Leader[T], error] {
	return func(yield func(Leader[T], error) bool) {
		var last *claims.Claim
		report := func(head claims.Claim) bool {
			if last != nil && last.Token == head.Token && bytes.Equal(last.Value, head.Value) {
				return true
			}
			last = &head
			return yield(e.decode("observe", head))
		}
		onState := func(head []claims.Claim) bool {
			if len(head) == 0 {
				return report(claims.Claim{})
			}
			return report(head[0])
		}
		if err := e.list.Watch(ctx, 1, onState, func(event claims.Event) bool { return report(event.Head) }); err != nil {
			yield(Leader[T]{}, e.list.Wrap("observe", err))
		}
	}
}

func (e *Election[T]) decode(op string, head claims.Claim) (Leader[T], error) {
	if head.Token == 0 {
		return Leader[T]{}, nil
	}
	value, err := e.values.Decode(head.Value)
	return Leader[T]{value, head.Token}, e.list.Wrap(op, err)
}

// Close ends this handle's leadership, and fails its campaigns and observers with structures.ErrClosed.
func (e *Election[T]) Close(ctx context.Context) error { return e.list.Close(ctx) }

// Leadership is one term as leader. It is safe for concurrent use.
type Leadership[T any] struct {
	election *Election[T]
	own      claims.Owned
}

// Term returns the term, which also serves as a fencing token.
func (l *Leadership[T]) Term() uint64 { return l.own.Token }

// Done closes when the term ends. In a running process that is before the next term begins, unless the
// handle has [WithFastFailover].
func (l *Leadership[T]) Done() <-chan struct{} { return l.own.Done() }

// Context returns a context that ends with the term. context.Cause says why.
func (l *Leadership[T]) Context() context.Context { return l.own.Context() }

// Err returns nil during the term, and then why it ended: structures.ErrReleased,
// structures.ErrSessionLost, or the error that stopped the handle.
func (l *Leadership[T]) Err() error { return l.election.list.Wrap("leadership", l.own.Err()) }

// Update publishes a new value in the same term. It has no effect after the term has ended.
func (l *Leadership[T]) Update(ctx context.Context, value T) error {
	data, err := l.election.values.Encode(value)
	if err == nil {
		err = l.election.list.Update(ctx, l.own, data)
	}
	return l.election.list.Wrap("update", err)
}

// Resign ends the term. If ctx ends first, that continues in the background. If the term had already
// ended, Resign returns why.
func (l *Leadership[T]) Resign(ctx context.Context) error {
	return l.election.list.Wrap("resign", l.own.End(ctx, lease.Completed))
}
