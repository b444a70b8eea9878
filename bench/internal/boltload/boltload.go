// Package boltload is the write that copycatbolt and hashicorp/raft both make in the scenario bolt.
package boltload

import (
	"encoding/binary"
	"flag"
	"fmt"
)

var bucketName = []byte("values")

// Keys is the number of keys over which the writes are spread at random. With zero, each write appends a key.
type Keys uint64

// Flag adds -keys.
func (k *Keys) Flag(f *flag.FlagSet) {
	f.Uint64Var((*uint64)(k), "keys", 0, "`number` of keys in bbolt that are written at random; 0: each write appends a key")
}

// String describes the keys for a result.
func (k *Keys) String() string {
	if *k == 0 {
		return "bbolt, appended keys"
	}
	return fmt.Sprintf("bbolt, %d random keys", *k)
}

// Tx is a transaction of bbolt or of copycatbolt.
type Tx[B Bucket] interface {
	CreateBucketIfNotExists(name []byte) (B, error)
}

// Bucket is a bucket of bbolt or of copycatbolt.
type Bucket interface {
	NextSequence() (uint64, error)
	Put(key, value []byte) error
}

// Put stores a payload, and returns the bucket's next sequence number.
func (k *Keys) Put[B Bucket](tx Tx[B], payload []byte) (uint64, error) {
	bucket, err := tx.CreateBucketIfNotExists(bucketName)
	if err != nil {
		return 0, err
	}
	sequence, err := bucket.NextSequence()
	if err != nil {
		return 0, err
	}
	key := sequence
	if *k > 0 {
		const goldenRatio = 0x9e3779b97f4a7c15 // scatters consecutive numbers
		key = (sequence * goldenRatio >> 32) % uint64(*k)
	}
	return sequence, bucket.Put(binary.BigEndian.AppendUint64(nil, key), payload)
}
