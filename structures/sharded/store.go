package sharded

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/mirror"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

const (
	// sessionTTL is how long a server may be silent. The shard map marks it as down when the session expires, 1.4 s later or more.
	sessionTTL = 3 * time.Second
	// mapPatience is how long Open waits for a current shard map before it settles for the stored one.
	mapPatience = 3 * time.Second
	// closePatience bounds the wait for a subscription's pending writes.
	closePatience = 5 * time.Second
	// tick is the period of the background loops, and their pause after an error.
	tick = 250 * time.Millisecond
)

// Store is a server's handle on a sharded store with values of type T. It is safe for concurrent use. Its
// calls wait out elections, moves and takeovers until their context ends, so give them a deadline.
type Store[T any] struct {
	values base.Values[T]
	window time.Duration // see WithDeduplicationWindow
	member *member
	host   *host
	router *router
	tails  tails

	ctx    context.Context // ends, with the cause, when the store stops
	stop   context.CancelCauseFunc
	closed chan struct{} // closed when run returns
}

// Open makes the node a server of the named store, which it creates if necessary. It waits for no shard to
// load, and on a restart not for the shard map's quorum either. A node can have one handle on a store at a time.
// After a restore, recovery or promotion, the first Open loads and checks all shards. ctx bounds only this call.
func Open[T any](ctx context.Context, cc copycat.CopyCat, name string, opts ...Option) (*Store[T], error) {
	wrap := func(err error) error { return fmt.Errorf("sharded %q: open: %w", name, err) }
	o, err := newOptions(opts)
	if err != nil {
		return nil, wrap(err)
	}
	s := &Store[T]{window: o.window, closed: make(chan struct{})}
	if s.values, err = base.NewValues[T](o.Codec); err != nil {
		return nil, wrap(err)
	}
	s.values = s.values.Guarding(o.Config)
	if err := base.CheckSize("name", len(name), structures.MaxKeyBytes-len(shardset.ShardName("", MaxShards))); err != nil {
		return nil, wrap(err)
	}
	if remote, ok := cc.(*mirror.Node); ok {
		return s, s.openClient(ctx, remote, name)
	}
	cc = o.takeKeyring(cc)
	if s.member, err = openMember(ctx, cc, name, o); err != nil {
		return nil, err
	}
	s.ctx, s.stop = context.WithCancelCause(context.Background())
	s.host = newHost(plainNode(cc), o.Placement, s.member)
	s.router = &router{cc: cc, service: serviceName(name), self: &s.member.self, shardMap: &s.member.state, host: s.host, running: s.ctx}
	if err := s.start(cc); err != nil {
		return nil, errors.Join(wrap(err), s.member.handle.Close(ctx))
	}
	if err = s.member.await(ctx, s.member.listed); err == nil {
		s.member.awaitName(ctx)
		err = s.member.audit(ctx, s.router)
	}
	if err == nil {
		err = s.member.awaitHistory(ctx, s.router)
	}
	if err != nil {
		err = cmp.Or(context.Cause(s.ctx), err)
		_ = s.Close(ctx) // finishes in the background if ctx has ended
		return nil, wrap(err)
	}
	s.member.handle.Offer(s.answer, s.member.ring)
	return s, nil
}

// start serves the other servers' requests. The node's Shutdown and Leave close the store before they end its
// subscriptions, so that the writes which were forwarded to this server get their answers.
func (s *Store[T]) start(cc copycat.CopyCat) error {
	unregister, err := copycat.HandleCalls(cc, s.router.service, s.member.answering(s.router.service, s.host.handleCall))
	if err != nil {
		return err
	}
	n, _ := node.Of(cc) // HandleCalls has accepted cc
	serving, done := n.UntilExit()
	go func() {
		defer done()
		s.run(serving, unregister)
	}()
	return nil
}

// run owns the background work, which ends with Close, with serving or with the shard map's subscription.
func (s *Store[T]) run(serving context.Context, unregister func()) {
	defer close(s.closed)
	var tasks sync.WaitGroup
	tasks.Go(func() {
		if err := s.member.run(s.ctx, s.host.layouts); err != nil {
			s.stop(err)
		}
	})
	tasks.Go(func() { s.host.run(s.ctx, s.router) })
	tasks.Go(func() { s.member.auditRebuilds(s.ctx, s.router) })
	select {
	case <-s.ctx.Done():
	case <-serving.Done():
		s.stop(structures.ErrClosed)
	case <-s.member.handle.Done():
		s.stop(s.member.handle.Err())
	}
	unregister()
	closeHandle(s.member.handle)
	tasks.Wait()
}

func closeHandle[R any](h *base.Handle[R]) {
	ctx, cancel := context.WithTimeout(context.Background(), closePatience)
	defer cancel()
	_ = h.Close(ctx) // without a quorum, it finishes in the background
}

// Close stops the server, as for a restart: it keeps its shards for the time of [WithTakeoverAfter]. If ctx
// ends first, closing continues in the background. Later calls return structures.ErrClosed.
func (s *Store[T]) Close(ctx context.Context) error {
	s.stop(cmp.Or(s.member.handle.Err(), structures.ErrClosed))
	select {
	case <-s.closed:
		return nil
	case <-ctx.Done():
		return s.wrap("close", ctx.Err())
	}
}

// Wait blocks until the store stops or ctx ends, and returns the cause. After copycat.ErrRebuilt, which follows a
// promotion or a recovery, the node serves no shards until the store is opened again, as copycat.KeepOpen does.
func (s *Store[T]) Wait(ctx context.Context) error {
	select {
	case <-s.ctx.Done():
		return context.Cause(s.ctx)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Leave waits until other servers serve all of this one's shards, and then closes the store. If the handover
// fails, the node remains a server. The last live server gets copycat.ErrNoOtherNode. To move the node's Raft
// replicas too, call its Leave afterwards.
func (s *Store[T]) Leave(ctx context.Context) error {
	moving, stop := s.host.guard(ctx)
	defer stop()
	if err := s.member.leave(moving); err != nil {
		return s.wrap("leave", err)
	}
	return s.Close(ctx)
}

// Grow raises the number of shards to at least n and waits until the keys have moved. It is safe to repeat.
// Once recorded, the change completes even if ctx ends or this server dies.
func (s *Store[T]) Grow(ctx context.Context, n int) error {
	ctx, stop := s.host.guard(ctx)
	defer stop()
	err := checkShards(n)
	if err == nil {
		_, err = s.member.grow(ctx, func(target int) int { return max(target, n) })
	}
	return s.wrap("grow", err)
}

// AddShard is Grow to one more than the present target, and returns that number.
func (s *Store[T]) AddShard(ctx context.Context) (shards int, err error) {
	ctx, stop := s.host.guard(ctx)
	defer stop()
	shards, err = s.member.grow(ctx, func(target int) int { return target + 1 })
	return shards, s.wrap("add shard", err)
}

// ShardOf returns the key's shard among the settled ones in this server's copy of the shard map.
func (s *Store[T]) ShardOf(key string) int {
	return int(shardset.Owner(shardset.Point(key), s.router.settled()))
}

func (s *Store[T]) wrap(op string, err error) error { return s.member.handle.Wrap(op, err) }
