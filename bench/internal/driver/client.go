package driver

import (
	"context"
	"errors"
	"slices"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/remote"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/lock"
)

// OpenClient implements remote.Opener with one map and one lock set.
func (m member) OpenClient(ctx context.Context, leaderCenter string) (remote.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	node, preferred := m.nodes[0], copycat.WithPreferredDataCenter(leaderCenter)
	values, err := kv.Open[string](ctx, node, "map", kv.WithPlacement(preferred, m.readDelay))
	if err != nil {
		return nil, err
	}
	locks, err := lock.OpenSet(ctx, node, "locks", lock.WithPlacement(preferred))
	if err != nil {
		return nil, err
	}
	m.ids[0] = copycat.NamedID("map")
	err = await(ctx, node, func(st *copycat.Status) bool {
		return !slices.ContainsFunc(st.Structures, func(s copycat.StructureStatus) bool {
			// Nodes that race to create a structure leave replicas without voters, which take ten seconds to go.
			return !s.Catalog && len(s.Voters) > 0 && (s.LeaderDataCenter != leaderCenter || len(s.Voters) < 3 || s.Joint)
		})
	})
	return func(ctx context.Context, c *remote.Call) (string, error) {
		switch c.Op {
		case remote.OpLock:
			hold, err := locks.Lock(ctx, c.Key)
			if err != nil {
				return "", err
			}
			return "", hold.Unlock(ctx)
		case remote.OpOpen:
			_, err := kv.Open[string](ctx, node, c.Key)
			return "", err
		}
		return callMap(ctx, values, c)
	}, err
}

// callMap runs a put or a get.
func callMap(ctx context.Context, values *kv.Map[string], c *remote.Call) (string, error) {
	switch c.Op {
	case remote.OpPut:
		_, err := values.Put(ctx, c.Key, c.Value)
		return "", err
	case remote.OpGet:
		e, err := values.Get(ctx, c.Key)
		if errors.Is(err, kv.ErrNotFound) {
			return "", nil
		}
		return e.Value, err
	}
	return "", load.ErrUnsupported
}
