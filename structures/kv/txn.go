package kv

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/kvstate"
)

var errTxnEnded = fmt.Errorf("%w: transaction used after its function returned", structures.ErrInvalid)

// Txn runs body as a strictly serializable transaction. body reads one revision of the map plus its own
// writes. The writes commit atomically if the keys and spans that it read are still as it saw them.
// Otherwise body runs again, so it should have no other side effects. If ctx ends between attempts, the
// error matches both [ErrConflict] and ctx's error.
//
// A transaction that keeps conflicting reserves what it reads, and other writers of those keys wait for it.
// So body must not wait for such a write: that lasts until the reservation runs out. A put never waits until its
// key expires, so a transaction that is slower than the TTL of the refreshed keys that it reads does not commit.
//
// An error from body aborts the transaction and is returned as it is. A transaction without writes adds
// nothing to the log and never conflicts. Txn does not retry after structures.ErrOutcomeUnknown.
//
// A transaction that writes back a value with a field that T lacks fails with structures.ErrUnknownField: see [WithDiscardUnknown].
func (m *Map[T]) Txn(ctx context.Context, body func(tx *Txn[T]) error) error {
	_, err := m.TxnRevision(ctx, body)
	return err
}

// TxnRevision is [Map.Txn], and also returns the map's revision after the commit. For a transaction without
// writes that is the revision that it read.
func (m *Map[T]) TxnRevision(ctx context.Context, body func(tx *Txn[T]) error) (uint64, error) {
	const op = "transaction"
	if body == nil {
		return 0, m.handle.Wrap(op, fmt.Errorf("%w: nil function", structures.ErrInvalid))
	}
	var conflict error // why the last attempt has failed
	retry := retrier{store: &m.store, began: time.Now()}
	defer retry.release(ctx)
	// After the first attempt the local copy has applied a command that is newer than this call.
	for level := copycat.Linearizable; ; level = copycat.LocalRead {
		began := time.Now()
		view, err := m.View(ctx, level)
		if err != nil {
			return 0, err
		}
		cmd, err := prepare(view, body)
		if err != nil {
			return 0, err
		}
		if cmd == nil {
			return view.revision, nil
		}
		cmd.Ticket = retry.ticket
		took := time.Since(began)
		out, err := m.attempt(ctx, cmd)
		if out.Applied {
			retry.reserved = false // the commit has ended it
			return out.Revision, nil
		}
		refused, conflicted := errors.AsType[*ConflictError](err)
		if conflicted {
			conflict, took = view.nameDeleted(refused, cmd.Spans), time.Since(began)
		} else if out.Refusal != nil && conflict == nil {
			conflict = ErrConflict
		}
		if err == nil || conflicted {
			retry.ticket = max(retry.ticket, out.Ticket)
			err = retry.prepare(ctx, cmd, conflicted, took)
		}
		if err != nil && conflict != nil && errors.Is(err, ctx.Err()) && !errors.Is(err, structures.ErrOutcomeUnknown) {
			err = fmt.Errorf("%w: %w", conflict, err)
		}
		if err != nil {
			return 0, m.handle.Wrap(op, err)
		}
	}
}

// nameDeleted completes a conflict that names no key with one that has left the spans since the view.
func (v *View[T]) nameDeleted(conflict *ConflictError, spans []*kvpb.SpanCondition) error {
	if conflict.Key != "" {
		return conflict
	}
	named := ErrConflict
	_ = v.m.handle.View(func() { // a stopped handle fails the next attempt
		for _, s := range spans {
			for key, then := range v.entries.Ascend(kvstate.Span{Start: string(s.Start), End: string(s.End)}) {
				if now := v.m.state.Entries.Get(key).Revision(); now != then.Revision() {
					named = &ConflictError{Key: key, Revision: now}
					return
				}
			}
		}
	})
	return named
}

// Txn is one attempt of a transaction. It is not safe for concurrent use. A failed Put or Delete aborts
// the transaction even if the caller ignores the error. That includes the one with which its writes outgrow
// structures.MaxCommandBytes, which [WithMaxValueBytes] can raise.
type Txn[T any] struct {
	view    *View[T]
	entries kvstate.Table // the view plus the writes
	keys    map[string]uint64
	spans   []*Span
	writes  map[string]*kvpb.Write
	fences  []*kvpb.Fence // apart from the writes, which replace each other
	size    base.Budget   // of writes and fences
	err     error
}

// prepare runs body and returns the command to commit, or nil if there is nothing to write.
func prepare[T any](view *View[T], body func(*Txn[T]) error) (*kvpb.Command, error) {
	tx := &Txn[T]{view: view, entries: view.entries.Clone(), keys: map[string]uint64{}, writes: map[string]*kvpb.Write{}, size: view.m.limit.Budget()}
	defer func() { tx.err = errTxnEnded }()
	if err := body(tx); err != nil {
		return nil, err
	}
	if tx.err != nil || len(tx.writes)+len(tx.fences) == 0 {
		return nil, tx.err
	}
	cmd := &kvpb.Command{BaseRevision: view.revision}
	for _, key := range slices.Sorted(maps.Keys(tx.writes)) {
		cmd.Writes = append(cmd.Writes, tx.writes[key])
	}
	if err := tx.checkRewrites(cmd.Writes); err != nil {
		return nil, view.m.handle.Wrap("transaction", err)
	}
	if len(tx.fences) > 0 {
		cmd.Writes = append(cmd.Writes, &kvpb.Write{Type: kvpb.Write_CHECK, Fences: tx.fences})
	}
	for _, key := range slices.Sorted(maps.Keys(tx.keys)) {
		cmd.Keys = append(cmd.Keys, &kvpb.KeyCondition{Key: []byte(key), Revision: tx.keys[key]})
	}
	for _, s := range tx.spans {
		count := view.entries.Count(kvstate.Span(*s))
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
		tx.keys[key] = r.Revision()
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
	if tx.err != nil {
		return tx.err
	}
	return tx.add(tx.view.m.newPut(key, value, opts))
}

// Delete removes the key when the transaction commits.
func (tx *Txn[T]) Delete(key string) error {
	if tx.err != nil {
		return tx.err
	}
	return tx.add(newDelete(key))
}

func (tx *Txn[T]) add(w *kvpb.Write, err error) error {
	if tx.err == nil {
		if err == nil {
			err = tx.record(w)
		}
		tx.err = tx.view.m.handle.Wrap("transaction", err)
	}
	return tx.err
}

func (tx *Txn[T]) record(w *kvpb.Write) error {
	for _, f := range w.Fences {
		if err := tx.size.Take("command", f.Size()); err != nil {
			return err
		}
	}
	tx.fences, w.Fences = append(tx.fences, w.Fences...), nil
	if w.Type == kvpb.Write_CHECK {
		return nil
	}
	key := string(w.Key)
	if earlier := tx.writes[key]; earlier != nil {
		tx.size.Return(earlier.Size())
		if w.KeepTtl { // the lifetime to keep is that of the replaced write
			if w.KeepTtl = earlier.KeepTtl; earlier.Type == kvpb.Write_PUT {
				w.Ttl, w.Session, w.Lease = earlier.Ttl, earlier.Session, earlier.Lease
			}
		}
	}
	tx.writes[key] = w
	if w.Type == kvpb.Write_DELETE {
		tx.entries.Delete(key)
	} else {
		tx.entries.Set(key, kvstate.NewRecord(kvstate.Meta{}, w.Value))
	}
	return tx.size.Take("command", w.Size())
}
