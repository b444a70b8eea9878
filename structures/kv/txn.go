package kv

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/kvpb"
	"github.com/copycat-replication/copycat/structures/internal/kvstate"
)

// The pause after a conflict is random, below a bound that doubles.
const firstBackoff, maxBackoff = time.Millisecond, 250 * time.Millisecond

var errTxnEnded = fmt.Errorf("%w: transaction used after its function returned", structures.ErrInvalid)

// Txn runs body as a strictly serializable transaction. body reads one revision of the map plus its own
// writes. The writes commit atomically if the keys and spans that it read are still as it saw them.
// Otherwise body runs again after a pause, so it should have no other side effects. If ctx ends during a
// pause, the error matches both [ErrConflict] and ctx's error.
//
// An error from body aborts the transaction and is returned as it is. A transaction without writes adds
// nothing to the log and never conflicts. Txn does not retry after structures.ErrOutcomeUnknown.
func (m *Map[T]) Txn(ctx context.Context, body func(tx *Txn[T]) error) error {
	if body == nil {
		return m.handle.Wrap("transaction", fmt.Errorf("%w: nil function", structures.ErrInvalid))
	}
	level := copycat.Linearizable
	for backoff := firstBackoff; ; backoff = min(2*backoff, maxBackoff) {
		view, err := m.View(ctx, level)
		if err != nil {
			return err
		}
		cmd, err := prepare(view, body)
		if err != nil || cmd == nil {
			return err
		}
		if _, err = m.commit(ctx, "transaction", cmd); !errors.Is(err, ErrConflict) {
			return err
		}
		select {
		case <-time.After(rand.N(backoff)):
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", err, ctx.Err())
		}
		level = copycat.LocalRead // the local copy has applied the rejected attempt, which is newer than this call
	}
}

// Txn is one attempt of a transaction. It is not safe for concurrent use. A failed Put or Delete aborts
// the transaction even if the caller ignores the error.
type Txn[T any] struct {
	view    *View[T]
	entries kvstate.Table // the view plus the writes
	keys    map[string]uint64
	spans   []*Span
	writes  map[string]*kvpb.Write
	err     error
}

// prepare runs body and returns the command to commit, or nil if there is nothing to write.
func prepare[T any](view *View[T], body func(*Txn[T]) error) (*kvpb.Command, error) {
	tx := &Txn[T]{view: view, entries: view.entries.Clone(), keys: map[string]uint64{}, writes: map[string]*kvpb.Write{}}
	defer func() { tx.err = errTxnEnded }()
	if err := body(tx); err != nil {
		return nil, err
	}
	if tx.err != nil || len(tx.writes) == 0 {
		return nil, tx.err
	}
	cmd := &kvpb.Command{BaseRevision: view.revision}
	for _, key := range slices.Sorted(maps.Keys(tx.writes)) {
		cmd.Writes = append(cmd.Writes, tx.writes[key])
	}
	for key, revision := range tx.keys {
		cmd.Keys = append(cmd.Keys, &kvpb.KeyCondition{Key: []byte(key), Revision: revision})
	}
	for _, s := range tx.spans {
		count, _ := view.entries.Summarize(kvstate.Span(*s))
		cmd.Spans = append(cmd.Spans, &kvpb.SpanCondition{Start: []byte(s.Start), End: []byte(s.End), Count: count})
	}
	return cmd, nil
}

// Get returns the key's entry or [ErrNotFound]. An entry written by this transaction has only Key and Value.
func (tx *Txn[T]) Get(key string) (Entry[T], error) {
	if tx.err != nil {
		return Entry[T]{}, tx.err
	}
	if err := base.CheckKey("key", key); err != nil {
		return Entry[T]{}, tx.view.m.handle.Wrap("transaction", err)
	}
	r := tx.entries.Get(key)
	if tx.writes[key] == nil {
		tx.keys[key] = r.RevisionOrZero()
	}
	return tx.view.m.entry(key, r)
}

// Range iterates over span in key order and sees the writes made before the loop. Any insertion, update or
// deletion by others in the span is a conflict. A loop that stops early has read only up to its last key.
func (tx *Txn[T]) Range(span Span) iter.Seq2[Entry[T], error] {
	return func(yield func(Entry[T], error) bool) {
		if tx.err != nil {
			yield(Entry[T]{}, tx.err)
			return
		}
		read := span
		tx.spans = append(tx.spans, &read)
		for key, r := range tx.entries.Clone().Ascend(kvstate.Span(span)) {
			if !yield(tx.view.m.entry(key, r)) {
				read.End = Key(key).End
				return
			}
		}
	}
}

// Put sets the key's value when the transaction commits.
func (tx *Txn[T]) Put(key string, value T, opts ...PutOption) error {
	return tx.add(tx.view.m.newPut(key, value, opts))
}

// Delete removes the key when the transaction commits.
func (tx *Txn[T]) Delete(key string) error { return tx.add(newDelete(key)) }

func (tx *Txn[T]) add(w *kvpb.Write, err error) error {
	if tx.err == nil {
		tx.err = tx.view.m.handle.Wrap("transaction", err)
	}
	if tx.err != nil {
		return tx.err
	}
	key := string(w.Key)
	tx.writes[key] = w
	if w.Type == kvpb.Write_DELETE {
		tx.entries.Delete(key)
		return nil
	}
	tx.entries.Set(key, &kvstate.Record{Value: w.Value})
	return nil
}
