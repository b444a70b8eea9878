package sharded

import (
	"cmp"
	"context"
	"fmt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
)

// The limits of a shard's history are part of its state. The initial state of the shard's first subscriber becomes
// its base, which all other subscribers load, whatever their options and their release.

// historyOf returns the limits that a shard gets if this server is its first subscriber. Nil means the default.
// A shard that is being added inherits the limits of shard 0.
func (h *host) historyOf(ctx context.Context, index uint32, rt *router) (*kvpb.Retention, error) {
	current := h.member.state.Current()
	adding := index >= current.Settled && int(index) < len(current.Shards)
	if !adding || len(current.Shards[index].Serving) > 0 {
		return h.member.history, nil
	}
	status, local := h.cc.DataStructureStatus(copycat.NamedID(shardset.ShardName(h.member.prefix(), index)))
	ctx, cancel := context.WithTimeout(ctx, mapPatience)
	defer cancel()
	resp, err := rt.ask(ctx, &pb.Request{Type: pb.Request_STATUS, Shard: 0, Staleness: anyStaleness})
	// A shard that exists may have keys already, which must be served after a restart even if shard 0 is down.
	if exists := local && !status.Deleted; err != nil && !exists {
		return nil, fmt.Errorf("read the limits of the history: %w", err)
	}
	return cmp.Or(resp.GetHistory(), h.member.history), nil // there is no answer if shard 0 is down
}

// awaitHistory waits until every shard of a new store has its base, if the limits are not the default. A server
// that opens the store afterwards then needs no WithHistory.
func (m *member) awaitHistory(ctx context.Context, rt *router) error {
	if !m.creating || m.history == nil {
		return nil
	}
	_, err := askHeads(ctx, rt, m.state.Current().Initial)
	return err
}
