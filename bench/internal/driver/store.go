package driver

import (
	"context"

	"github.com/copycat-replication/copycat/bench/internal/calls"
	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/lock"
)

// store is one map that is open on every node. Each lock is a structure of its own, or a key of sets.
type store struct {
	*cluster
	maps []*kv.Map[[]byte]
	sets []*lock.Set // nil unless the calls are keyed locks
}

func (c *cluster) startCalls(ctx context.Context, kind calls.Kind) (load.System, error) {
	s := &store{cluster: c}
	for _, node := range c.nodes {
		m, err := kv.Open[[]byte](ctx, node, "map")
		if err != nil {
			return nil, err
		}
		s.maps = append(s.maps, m)
		if kind == calls.KeyedLock {
			set, err := lock.OpenSet(ctx, node, "locks")
			if err != nil {
				return nil, err
			}
			s.sets = append(s.sets, set)
		}
	}
	if err := c.awaitVoters(ctx, false); err != nil {
		return nil, err
	}
	return calls.Start(ctx, kind, c.load, s)
}

func (s *store) Put(ctx context.Context, node int, key string, value []byte) error {
	_, err := s.maps[node].Put(ctx, key, value)
	return err
}

func (s *store) Get(ctx context.Context, node int, key string) ([]byte, error) {
	e, err := s.maps[node].Get(ctx, key)
	return e.Value, err
}

func (s *store) NewLock(ctx context.Context, node int, name string) (func(context.Context) error, error) {
	acquire := func(ctx context.Context) (*lock.Hold, error) { return s.sets[node].Lock(ctx, name) }
	if s.sets == nil {
		l, err := lock.Open(ctx, s.nodes[node], name)
		if err != nil {
			return nil, err
		}
		acquire = l.Lock
	}
	return func(ctx context.Context) error {
		hold, err := acquire(ctx)
		if err != nil {
			return err
		}
		return hold.Unlock(ctx)
	}, nil
}
