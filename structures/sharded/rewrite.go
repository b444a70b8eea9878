package sharded

import (
	"context"

	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
)

// checkRewrites refuses a write that would erase an unknown field of a key whose revision it requires.
func (s *Store[T]) checkRewrites(ctx context.Context, w *pb.Write, point uint64) error {
	if len(w.Revisions) == 0 || !s.values.ChecksRewrites() {
		return nil
	}
	required := make(map[string]uint64)
	for _, c := range w.Revisions {
		required[string(c.Key)] = c.Revision
	}
	return s.values.CheckRewrites(w.Writes, func(key []byte) ([]byte, error) {
		return s.router.valueAt(ctx, key, required[string(key)], point)
	})
}

// valueAt returns a key's value if the key has a revision, and otherwise nil. A key's revisions only rise, so any copy
// that has reached the revision can answer. Only a copy that may be behind costs a linearizable read.
func (rt *router) valueAt(ctx context.Context, key []byte, revision, point uint64) ([]byte, error) {
	if revision == 0 {
		return nil, nil
	}
	for _, staleness := range []int64{anyStaleness, 0} {
		resp, err := rt.askOwner(ctx, &pb.Request{Type: pb.Request_GET, Key: key, Staleness: staleness}, point)
		switch {
		case err != nil:
			return nil, err
		case len(resp.Entries) == 0:
		case resp.Entries[0].Revision == revision:
			return resp.Entries[0].Value, nil
		case resp.Entries[0].Revision > revision:
			return nil, nil
		}
	}
	return nil, nil
}
