package sharded

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/crypt/keys"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/shardmap"
)

// member keeps this server's entry in the shard map current, and proposes the changes that follow from the map.
type member struct {
	handle  *base.Handle[bool]
	state   shardmap.Machine
	self    pb.Server
	name    string           // of the store
	alias   string           // see shardset.Alias
	store   uint64           // see identifyStore
	shards  uint32           // of the store, should this server create it
	leaving atomic.Int32     // calls of leave that are running or have succeeded
	ring    *copycat.Keyring // nil unless the store is encrypted
	stale   bool             // it was opened under copycat.AllowStale
	wake    base.Wakeup      // the server has something new to report

	history  *kvpb.Retention // see WithHistory
	creating bool            // the store did not exist when this server opened it

	rebuilds rebuilds
	rebuilt  base.Wakeup // the server has met a rebuilt shard

	rotation *rotation // nil unless this is a server of an encrypted store
}

func openMember(ctx context.Context, cc copycat.CopyCat, name string, o options) (*member, error) {
	m := &member{name: name, alias: shardset.Alias(*copycat.NamedID(name)), shards: uint32(o.shards), wake: base.NewWakeup(), rebuilt: base.NewWakeup(), ring: o.keyring}
	cfg := base.Config{Format: shardmap.Format, Name: name, Placement: o.Placement, SessionTTL: sessionTTL, Level: copycat.LocalRead}
	m.history = o.history
	m.rotation = newRotation(cc, name, o.keyring)
	err := m.refuseBeforeCreation(ctx, cc)
	if err != nil {
		return nil, fmt.Errorf("sharded %q: open: %w", name, err)
	}
	if m.handle, err = base.Open(ctx, cc, cfg, &m.state); err != nil {
		return nil, err
	}
	node := identify(cc)
	m.self = pb.Server{Node: node.NodeID, Name: node.NodeName, DataCenter: node.DataCenter, TakeoverAfter: int64(o.takeoverAfter)}
	brief, cancel := context.WithTimeout(ctx, mapPatience)
	defer cancel()
	if m.stale = copycat.IsStaleAllowed(ctx); !m.stale {
		_ = m.handle.Sync(brief, nil) // an old map is safe, but may make the server load shards that it no longer owns
	}
	if err = m.identifyStore(ctx, cc); err == nil && m.shards > 0 && m.state.Current().Initial == 0 {
		err = m.createShards(ctx, plainNode(cc), o.Placement)
	}
	if err == nil {
		err = m.confirmKey(ctx)
	}
	if err != nil {
		_ = m.handle.Close(ctx) // finishes in the background if ctx has ended
		return nil, m.handle.Wrap("open", err)
	}
	return m, nil
}

func (m *member) listed(current *pb.Map) bool { return shardmap.Find(current, m.self.Node) != nil }

// prefix returns what the names of the shards start with.
func (m *member) prefix() string {
	if m.state.Current().Name == m.alias {
		return m.alias
	}
	return m.name
}

// run returns nil, or why the keyring keeps this node from being a server.
func (m *member) run(ctx context.Context, layouts func() [MaxShards]uint32) error {
	if m.ring != nil {
		defer (*keys.Ring)(m.ring).Watch(m.wake.Notify)()
		polling, stop := context.WithCancel(ctx)
		var poller sync.WaitGroup
		defer poller.Wait()
		defer stop()
		poller.Go(func() { m.rotation.run(polling, m) })
	}
	report := shardmap.Report{Server: m.self}
	for ctx.Err() == nil {
		changed, err := m.handle.Watch(func() {})
		if err != nil {
			return nil
		}
		if err, ok := errors.AsType[*copycat.KeyError](m.confirmKey(ctx)); ok {
			return err
		}
		err = m.update(ctx, func(next *pb.Map) error {
			if next.Initial == 0 && m.shards == 0 {
				return ErrNotFound
			}
			if err := m.editKey(ctx, next); err != nil {
				return err
			}
			if next.Initial == 0 {
				next.Store = m.store
				next.Initial, next.Settled, next.Target = m.shards, m.shards, m.shards
			}
			if next.Name != m.alias {
				next.Name = m.name
			}
			if m.unaudited(next) { // the audit needs all shards, and the servers of a backup or a lost site do not return
				next.Servers = slices.DeleteFunc(next.Servers, func(s *pb.Server) bool { return !shardmap.Up(s) })
			}
			report.Layouts, report.Server.Leaving = layouts(), m.leaving.Load() > 0
			shardmap.Record(next, &report)
			return nil
		})
		if errors.Is(err, copycat.ErrUpgradeRequired) {
			return err
		}
		if err != nil {
			_ = pace.Sleep(ctx, tick)
			continue
		}
		report.Registered = true
		select {
		case <-changed:
		case <-m.wake:
		case <-ctx.Done():
		}
	}
	return nil
}

// update commits an edit and its consequences, if there are any. It repeats the edit after a concurrent change.
func (m *member) update(ctx context.Context, edit func(*pb.Map) error) error {
	for {
		current := m.state.Current()
		next := shardmap.Clone(current)
		if err := edit(next); err != nil {
			return err
		}
		shardmap.Plan(next)
		if bytes.Equal(base.Encode(next), base.Encode(current)) {
			return nil
		}
		if accepted, err := m.handle.Propose(ctx, next); accepted || err != nil {
			return mapError(err)
		}
	}
}

func (m *member) await(ctx context.Context, ready func(*pb.Map) bool) error {
	return mapError(m.handle.Wait(ctx, func() bool { return ready(m.state.Current()) }))
}

func mapError(err error) error {
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) || errors.Is(err, copycat.ErrNoQuorum) {
		return fmt.Errorf("%w: waiting for the shard map: %w", ErrUnavailable, err)
	}
	return err
}

func (m *member) grow(ctx context.Context, raise func(target int) int) (target int, err error) {
	err = m.update(ctx, func(next *pb.Map) error {
		target = raise(int(next.Target))
		next.Target = uint32(target)
		return cmp.Or(checkShards(target), checkConsistent(next))
	})
	if err != nil {
		return 0, err
	}
	if err := m.await(ctx, func(current *pb.Map) bool { return int(current.Settled) >= target }); err != nil {
		return target, fmt.Errorf("%w: the move to %d shards continues: %w", structures.ErrOutcomeUnknown, target, err)
	}
	return target, nil
}

func (m *member) leave(ctx context.Context) error {
	if err := m.handle.Sync(ctx, nil); err != nil {
		return mapError(err)
	}
	m.leaving.Add(1)
	m.wake.Notify()
	var listed bool
	err := m.await(ctx, func(current *pb.Map) bool {
		listed = m.listed(current)
		return !listed || !slices.ContainsFunc(current.Servers, func(s *pb.Server) bool {
			return s.Node != m.self.Node && shardmap.Up(s) && !s.Leaving
		})
	})
	if err == nil && listed {
		err = copycat.ErrNoOtherNode
	}
	if err != nil {
		m.leaving.Add(-1)
		m.wake.Notify()
	}
	return err
}
