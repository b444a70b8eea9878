package main

import (
	"context"
	"maps"
	"slices"

	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/remote"
)

// OpenClient implements remote.Opener for the one member of this process. The harness places the leader.
func (c *cluster) OpenClient(context.Context, string) (remote.Client, error) {
	node := slices.Collect(maps.Keys(c.members))[0]
	session, err := concurrency.NewSession(c.members[node].client, concurrency.WithContext(c.ctx))
	return func(ctx context.Context, call *remote.Call) (string, error) {
		switch call.Op {
		case remote.OpPut:
			return "", store{c}.Put(ctx, node, call.Key, []byte(call.Value))
		case remote.OpGet:
			value, err := store{c}.Get(ctx, node, call.Key)
			return string(value), err
		case remote.OpLock:
			mutex := concurrency.NewMutex(session, call.Key)
			if err := mutex.Lock(ctx); err != nil {
				return "", err
			}
			return "", mutex.Unlock(ctx)
		}
		return "", load.ErrUnsupported
	}, err
}

// OpenMaps implements remote.MapsOpener. All maps are in etcd's one key space, and every member votes.
func (c *cluster) OpenMaps(ctx context.Context, wanted remote.Maps) (remote.Client, error) {
	if wanted.NearestVoters {
		return nil, load.ErrUnsupported
	}
	return c.OpenClient(ctx, "")
}
