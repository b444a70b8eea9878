package main

import (
	"context"
	"errors"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/sharded"
)

// keyStore is a map or a sharded store, with the stored bytes as its values.
type keyStore interface {
	get(ctx context.Context, key string) (keyEntry, error)
	put(ctx context.Context, key, value string, ttl time.Duration) (written, error)
	delete(ctx context.Context, key string) (written, error)
	list(ctx context.Context, prefix string, each func(keyEntry) error) error
	// watch calls began once it will miss no change.
	watch(ctx context.Context, prefix string, began func(), each func(keyEntry) error) error
	Close(context.Context) error
}

// keyEntry is a key, or a change of one.
type keyEntry struct {
	Event    string    `json:"event,omitempty"`
	Key      stored    `json:"key"`
	Value    *stored   `json:"value,omitempty"`
	Revision uint64    `json:"revision"`
	Expires  time.Time `json:"expires,omitzero"`
}

func newKeyEntry(key, value string, revision uint64, expires time.Time) keyEntry {
	return keyEntry{Key: stored(key), Value: new(stored(value)), Revision: revision, Expires: expires.UTC()}
}

func (e keyEntry) String() string {
	if e.Value == nil {
		return e.Key.String()
	}
	return e.Key.String() + "\t" + e.Value.String()
}

func openKeys(ctx context.Context, t *task, node copycat.CopyCat) (keyStore, error) {
	if !t.isKind("sharded", nil) {
		if m, err := kv.Open[string](ctx, node, t.name); !t.isKind("sharded", err) {
			return mapKeys{m}, err
		}
	}
	s, err := sharded.Open[string](ctx, node, t.name)
	return shardedKeys{s}, err
}

type mapKeys struct{ *kv.Map[string] }

func (m mapKeys) get(ctx context.Context, key string) (keyEntry, error) {
	e, err := m.Get(ctx, key)
	return newKeyEntry(e.Key, e.Value, e.Revision, e.Expires), err
}

func (m mapKeys) put(ctx context.Context, key, value string, ttl time.Duration) (written, error) {
	var opts []kv.PutOption
	if ttl != 0 {
		opts = append(opts, kv.WithTTL(ttl))
	}
	r, err := m.Put(ctx, key, value, opts...)
	return mapWritten(key, r, err)
}

func (m mapKeys) delete(ctx context.Context, key string) (written, error) {
	r, err := m.Delete(ctx, key)
	return mapWritten(key, r, err)
}

func mapWritten(key string, r kv.Result[string], err error) (written, error) {
	if err != nil {
		return written{}, err
	}
	_, err = r.Previous()
	return written{stored(key), r.Revision, !errors.Is(err, kv.ErrNotFound)}, nil
}

func (m mapKeys) list(ctx context.Context, prefix string, each func(keyEntry) error) error {
	for e, err := range m.Range(ctx, kv.Prefix(prefix)) {
		if err == nil {
			err = each(newKeyEntry(e.Key, e.Value, e.Revision, e.Expires))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (m mapKeys) watch(ctx context.Context, prefix string, began func(), each func(keyEntry) error) error {
	events := m.Watch(ctx, kv.Prefix(prefix), 0)
	began()
	for e, err := range events {
		if err != nil {
			return err
		}
		entry := keyEntry{Key: stored(e.Key), Revision: e.Revision}
		if e.New != nil {
			entry = newKeyEntry(e.Key, e.New.Value, e.Revision, e.New.Expires)
		}
		entry.Event = e.Type.String()
		if err := each(entry); err != nil {
			return err
		}
	}
	return nil
}

type shardedKeys struct{ *sharded.Store[string] }

func (s shardedKeys) get(ctx context.Context, key string) (keyEntry, error) {
	e, _, err := s.Get(ctx, key, copycat.Linearizable)
	return newKeyEntry(e.Key, e.Value, e.Revision, e.Expires), err
}

func (s shardedKeys) put(ctx context.Context, key, value string, ttl time.Duration) (written, error) {
	var opts []sharded.WriteOption
	if ttl != 0 {
		opts = append(opts, sharded.WithTTL(ttl))
	}
	r, err := s.Put(ctx, key, value, opts...)
	return written{stored(key), r.Revision, r.Existed}, err
}

func (s shardedKeys) delete(ctx context.Context, key string) (written, error) {
	r, err := s.Delete(ctx, key)
	return written{stored(key), r.Revision, r.Existed}, err
}

func (s shardedKeys) list(ctx context.Context, prefix string, each func(keyEntry) error) error {
	for q := (sharded.Query{Prefix: prefix, Limit: sharded.MaxPage}); ; {
		page, err := s.List(ctx, q)
		for _, e := range page.Entries {
			if err := each(newKeyEntry(e.Key, e.Value, e.Revision, e.Expires)); err != nil {
				return err
			}
		}
		if q.After = page.Next; err != nil || page.Next == "" {
			return err
		}
	}
}

func (s shardedKeys) watch(ctx context.Context, prefix string, began func(), each func(keyEntry) error) error {
	w, err := s.Watch(ctx, prefix, "")
	if err != nil {
		return err
	}
	defer w.Close()
	for began(); ; {
		e, err := w.Next(ctx)
		if err != nil {
			return err
		}
		entry := newKeyEntry(e.Key, e.Value, e.Revision, e.Expires)
		if entry.Event = e.Type.String(); e.Type != sharded.EventPut {
			entry.Value = nil
		}
		if err := each(entry); err != nil {
			return err
		}
	}
}
