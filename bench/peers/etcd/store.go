package main

import (
	"context"

	"go.etcd.io/etcd/client/v3/concurrency"
)

// store implements calls.Store with linearizable gets and concurrency.Mutex.
type store struct{ *cluster }

func (s store) Put(ctx context.Context, node int, key string, value []byte) error {
	_, err := s.members[node].client.Put(ctx, key, string(value))
	return err
}

func (s store) Get(ctx context.Context, node int, key string) ([]byte, error) {
	r, err := s.members[node].client.Get(ctx, key)
	if err != nil || len(r.Kvs) == 0 {
		return nil, err
	}
	return r.Kvs[0].Value, nil
}

func (s store) NewLock(_ context.Context, node int, name string) (func(context.Context) error, error) {
	session, err := concurrency.NewSession(s.members[node].client, concurrency.WithContext(s.ctx))
	if err != nil {
		return nil, err
	}
	mutex := concurrency.NewMutex(session, name)
	return func(ctx context.Context) error {
		if err := mutex.Lock(ctx); err != nil {
			return err
		}
		return mutex.Unlock(ctx)
	}, nil
}
