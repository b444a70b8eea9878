package kv

import (
	"context"
	"slices"

	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	"github.com/copycat-replication/copycat/structures/internal/kvstate"
)

// checkConditional refuses a command that would erase an unknown field of a key whose revision it requires.
func (m *Map[T]) checkConditional(ctx context.Context, cmd *kvpb.Command) error {
	if len(cmd.Keys) == 0 || !m.values.ChecksRewrites() {
		return nil
	}
	required := make(map[string]uint64)
	for _, c := range cmd.Keys {
		required[string(c.Key)] = c.Revision
	}
	return m.values.CheckRewrites(cmd.Writes, func(key []byte) ([]byte, error) { return m.valueAt(ctx, string(key), required[string(key)]) })
}

// valueAt returns a key's value if the key has a revision, and otherwise nil. The caller may have read that revision
// on another node, so the local copy catches up if it is behind.
func (s *store) valueAt(ctx context.Context, key string, revision uint64) ([]byte, error) {
	if revision == 0 {
		return nil, nil
	}
	var r kvstate.Record
	get := func() { r = s.state.Entries.Get(key) }
	err := s.handle.View(get)
	if err == nil && r.Revision() < revision {
		if err = s.catchUp(ctx, revision); err == nil {
			err = s.handle.View(get)
		}
	}
	if err != nil || r.Revision() != revision {
		return nil, err
	}
	return valueOf(r), nil
}

// checkRewrites refuses writes that would erase an unknown field of a value that the transaction has read.
func (tx *Txn[T]) checkRewrites(writes []*kvpb.Write) error {
	return tx.view.m.values.CheckRewrites(writes, func(key []byte) ([]byte, error) {
		if !tx.hasRead(string(key)) {
			return nil, nil
		}
		return valueOf(tx.view.entries.Get(string(key))), nil
	})
}

func (tx *Txn[T]) hasRead(key string) bool {
	_, has := tx.keys[key]
	return has || slices.ContainsFunc(tx.spans, func(s *Span) bool { return kvstate.Span(*s).Contains(key) })
}

// valueOf returns nil for an absent record.
func valueOf(r kvstate.Record) []byte {
	if r == kvstate.Absent {
		return nil
	}
	_, value := r.Unpack()
	return []byte(value)
}
