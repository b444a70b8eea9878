package copycatbolt

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/cespare/xxhash/v2"
	bolt "go.etcd.io/bbolt"
)

// digest summarizes content. That of a database is the sum over its buckets and values, so each write keeps it current
// with += and -=. Files store it and releases compare it, so what goes into it is part of the format.
type digest uint64

func valueDigest(bucket bucketPath, key, value []byte) digest {
	return digestOf(bucket, key, xxhash.Sum64(value))
}

func bucketDigest(bucket bucketPath, sequence uint64) digest {
	return digestOf(bucket, []byte(sequenceKey), sequence)
}

func digestOf(bucket bucketPath, key []byte, content uint64) digest {
	var parts [24]byte
	binary.LittleEndian.PutUint64(parts[0:], xxhash.Sum64String(string(bucket)))
	binary.LittleEndian.PutUint64(parts[8:], xxhash.Sum64(key))
	binary.LittleEndian.PutUint64(parts[16:], content)
	return digest(xxhash.Sum64(parts[:]))
}

// scanBucket computes the digest of a bucket with all that is in it. It calls visit for each key and each sequence.
func scanBucket(b *bolt.Bucket, path bucketPath, visit func(bucketPath, []byte) error) (sum digest, err error) {
	if path != topLevel {
		sum, err = bucketDigest(path, b.Sequence()), visit(path, []byte(sequenceKey))
	}
	if err != nil {
		return 0, err
	}
	err = forEachInOrder(b, func(key, value []byte) error {
		if isMetaBucket(path, key) {
			return nil
		}
		if err := visit(path, key); err != nil {
			return err
		}
		if value != nil {
			sum += valueDigest(path, key, value)
			return nil
		}
		nested, err := scanBucket(b.Bucket(key), path.child(key), visit)
		sum += nested
		return err
	})
	return sum, err
}

// scanDigest computes the digest of a whole file.
func scanDigest(ctx context.Context, tx *bolt.Tx) (digest, error) {
	return scanBucket(tx.Cursor().Bucket(), topLevel, func(bucketPath, []byte) error { return ctx.Err() })
}

// ensureDigest computes the digest of a copy that a release without one has written last.
func (s *store) ensureDigest(ctx context.Context) error {
	stored, err := s.meta()
	if err != nil || stored == nil || stored.Digest != nil {
		return err
	}
	err = s.scan(ctx, func(tx *bolt.Tx) error {
		sum, err := scanDigest(ctx, tx)
		stored.Digest = &sum
		return err
	})
	if err != nil {
		return err
	}
	return s.use(func(f *file) error { return f.write(stored.write) })
}

var errWrongDigest = fmt.Errorf("%w: the content is not what was written to the file", ErrCorrupt)

// Verify reads the whole local file, and checks that its content is what was written. Writes and reads continue meanwhile.
// It finds corruption that the comparison of the copies cannot, because that reads no data.
//
// The error is ErrCorrupt, copycat.ErrExistingData if the file was written through a *bolt.DB, or that of ctx.
func (db *Database) Verify(ctx context.Context) error {
	err := db.replica.store.scan(ctx, func(tx *bolt.Tx) error {
		stored, err := requireMeta(tx)
		if err != nil {
			return err
		}
		sum, err := scanDigest(ctx, tx)
		if err == nil && sum != *stored.Digest {
			return errWrongDigest
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("verify %s: %w", db.replica.store.path, err)
	}
	return nil
}
