package main

import (
	"context"
	"encoding/binary"
	"errors"
	"sync/atomic"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/copycatbolt"
)

var (
	updatesBucket = []byte("updates")
	errKeyTaken   = errors.New("the key exists already")
)

// updates writes with Update. No function of the program runs on the other copies, so they read each changed key for
// the consumer. The measured rate includes that cost.
type updates struct {
	db       atomic.Pointer[copycatbolt.Database] // nil until it is open, and the load begins later
	consumer *load.Consumer
}

// put stores a payload under its header, which is unique and increases.
func (u *updates) put(ctx context.Context, payload []byte) error {
	key := binary.BigEndian.AppendUint64(nil, binary.LittleEndian.Uint64(payload))
	return u.db.Load().Update(ctx, func(tx *copycatbolt.Tx) error {
		bucket, err := tx.CreateBucketIfNotExists(updatesBucket)
		if err != nil {
			return err
		}
		if bucket.Get(key) != nil {
			return errKeyTaken
		}
		return bucket.Put(key, payload)
	})
}

func (u *updates) consume(changes copycatbolt.Changes) {
	db := u.db.Load()
	if db == nil {
		return
	}
	err := db.Read(context.Background(), copycat.LocalRead, func(tx *copycatbolt.Tx) error {
		bucket := tx.Bucket(updatesBucket)
		for _, key := range changes.Keys {
			if len(key.Bucket) > 0 {
				u.consumer.Applied(bucket.Get([]byte(key.Name)))
			}
		}
		return nil
	})
	if err != nil && !errors.Is(err, copycat.ErrClosed) {
		u.consumer.Failed(nil, err)
	}
}
