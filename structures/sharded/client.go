package sharded

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/copycat-replication/copycat/internal/control/mirror"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/internal/sys/iolock"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/shard"
	"github.com/copycat-replication/copycat/structures/internal/shardmap"
)

// client answers a router's requests in the command copycat. It is no server, and needs none: it mirrors each
// shard from its first request on.
type client struct {
	node   *mirror.Node
	member *member // only its copy of the shard map
	ctx    context.Context
	stop   context.CancelCauseFunc
	open   [MaxShards]func() *replica // nil if the store has stopped
	tasks  sync.WaitGroup

	shards uint32 // that exist, if no server has opened the store since a restore
	grown  bool   // keys had moved before that restore, so the shards may disagree
}

// openClient makes s a client. The store stops with the first error of any mirror.
func (s *Store[T]) openClient(ctx context.Context, node *mirror.Node, name string) (err error) {
	m := &member{name: name, alias: shardset.Alias(node.ID), ring: node.Keyring}
	if m.handle, err = base.Open(ctx, node, base.Config{Format: shardmap.Format, Name: name}, &m.state); err != nil {
		return err
	}
	c := &client{node: node, member: m}
	if err = c.identify(ctx); err == nil {
		err = m.checkKey(m.state.Current())
	}
	if err != nil {
		closeHandle(m.handle)
		return m.handle.Wrap("open", err)
	}
	s.ctx, s.stop = context.WithCancelCause(context.WithoutCancel(ctx))
	c.ctx, c.stop = s.ctx, s.stop
	for i := range c.open {
		c.open[i] = iolock.OnceValue(func() *replica { return c.mirror(uint32(i)) })
	}
	s.member = m
	s.router = &router{self: &m.self, shardMap: &m.state, host: &host{member: m}, running: s.ctx, client: c}
	go func() {
		defer close(s.closed)
		keep(c, m.handle)
		c.tasks.Wait()
	}()
	m.handle.Offer(s.answer, nil)
	return c.storeSnapshots()
}

// storeSnapshots mirrors the shards of which the command is to store a snapshot. After an error the store has stopped.
func (c *client) storeSnapshots() error {
	for index, open := range c.open {
		if c.node.NeedsSnapshot(shardset.ShardName(c.member.prefix(), uint32(index))) && open() == nil {
			return context.Cause(c.ctx)
		}
	}
	return nil
}

// identify finds the names of the shards, and whether they can be trusted to agree.
func (c *client) identify(ctx context.Context) error {
	m, current, at := c.member, c.member.state.Current(), c.node.Location()
	m.name = cmp.Or(shardset.NameOf(c.node.ID, []string{m.name, current.Name}), m.alias)
	m.store = identityOf(m.name, at.Cluster.String(), at.Group.Incarnation.Birth)
	m.rebuilds.note(mapSlot, at.Group.Incarnation)
	switch {
	case current.Initial == 0:
		return errors.New("no server has opened the store since it was created")
	case m.name == m.alias && current.Name != m.alias:
		return errors.New("give the store's name, from which those of its shards derive")
	case !m.unaudited(current):
		return nil
	}
	for c.shards = current.Settled; c.shards < MaxShards; c.shards++ { // the map may have been copied before they were added
		if exists, err := c.node.Exists(ctx, shardset.ShardName(m.prefix(), c.shards)); err != nil {
			return err
		} else if !exists {
			break
		}
	}
	c.grown = c.shards > current.Initial
	return nil
}

// keep closes a handle when the store stops, and stops the store if the handle does.
func keep[R any](c *client, h *base.Handle[R]) {
	select {
	case <-c.ctx.Done():
	case <-h.Done():
		c.stop(h.Err())
	}
	closeHandle(h)
}

func (c *client) mirror(index uint32) *replica {
	r := &replica{state: shard.New(index, c.member.state.Current().Initial)}
	var err error
	if r.handle, err = base.Open(c.ctx, c.node, base.Config{Format: shard.Format, Name: shardset.ShardName(c.member.prefix(), index)}, r.state); err != nil {
		c.stop(err)
		return nil
	}
	c.tasks.Go(func() { keep(c, r.handle) })
	return r
}

// serve returns nil if the shard has not decided the request.
func (c *client) serve(ctx context.Context, a *attempts) *pb.Response {
	if r := c.open[a.req.Shard](); r != nil {
		if resp := r.serve(ctx, a.req); a.note(resp) {
			return c.correct(r, a.req, resp)
		}
	}
	return nil
}

// correct adapts the response of a restored shard to the shards that were restored with it.
func (c *client) correct(r *replica, req *pb.Request, resp *pb.Response) *pb.Response {
	switch p := resp.Head.GetProgress(); {
	case c.shards == 0:
	case req.Type == pb.Request_LIST && p.GetLayout() <= c.shards && (p.GetLayout() < c.shards || p.GetPoint() == 0):
		resp.Head.Shards = c.shards // it has released nothing to a later one, and may not know of the last
	case req.Type == pb.Request_GET && resp.Code == pb.Code_MOVING: // to a shard that is not in the backup
		_ = r.handle.View(func() { // a stopped copy ends the store
			resp = r.state.List(string(req.Key), "", 1)
			resp.Entries = slices.DeleteFunc(resp.Entries, func(e *kvpb.Entry) bool { return !bytes.Equal(e.Key, req.Key) })
		})
	}
	return resp
}
