package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/copycat-replication/copycat/bench/internal/calls"
	"github.com/copycat-replication/copycat/bench/internal/load"
)

// store implements calls.Store with one bucket. Any replica answers a get, so gets are not linearizable.
type store struct {
	*cluster
	buckets []jetstream.KeyValue // by node
}

func (c *cluster) startCalls(ctx context.Context, kind calls.Kind) (load.System, error) {
	s := &store{cluster: c, buckets: make([]jetstream.KeyValue, c.nodes)}
	config := jetstream.KeyValueConfig{Bucket: "map", Storage: jetstream.FileStorage, Replicas: min(replicas, c.nodes)}
	for n := range s.buckets {
		err := patiently(ctx, func(ctx context.Context) (err error) {
			if s.buckets[n], err = c.streams[n].CreateKeyValue(ctx, config); err != nil {
				return err
			}
			return s.Put(ctx, n, "ready", nil)
		})
		if err != nil {
			return nil, fmt.Errorf("bucket on node %d: %w", n, err)
		}
	}
	return calls.Start(ctx, kind, c.load, s)
}

func (s *store) Put(ctx context.Context, node int, key string, value []byte) error {
	_, err := s.buckets[node].Put(ctx, key, value)
	return err
}

func (s *store) Get(ctx context.Context, node int, key string) ([]byte, error) {
	for {
		e, err := s.buckets[node].Get(ctx, key)
		if err == nil {
			return e.Value(), nil
		}
		if !errors.Is(err, jetstream.ErrKeyNotFound) { // a replica may still lack the last of the initial puts
			return nil, err
		}
	}
}

// NewLock uses two compare-and-swaps, the least that a lock on NATS KV needs. It has no expiry or queue.
func (s *store) NewLock(_ context.Context, node int, name string) (func(context.Context) error, error) {
	var revision uint64
	return func(ctx context.Context) (err error) {
		if revision, err = s.swap(ctx, node, name, []byte("held"), revision); err == nil {
			revision, err = s.swap(ctx, node, name, nil, revision)
		}
		return err
	}, nil
}

// swap is a compare-and-swap. It is repeated while the server still counts the key's previous write as in flight.
func (s *store) swap(ctx context.Context, node int, key string, value []byte, revision uint64) (uint64, error) {
	for {
		next, err := s.buckets[node].Update(ctx, key, value, revision)
		var refusal *jetstream.APIError
		if !errors.As(err, &refusal) || refusal.ErrorCode != jetstream.JSErrCodeStreamWrongLastSequenceConstant {
			return next, err
		}
	}
}
