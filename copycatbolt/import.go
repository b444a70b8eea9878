package copycatbolt

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"

	bolt "go.etcd.io/bbolt"

	"github.com/copycat-replication/copycat"
)

// An import writes nothing to the file. It creates the structure from a snapshot of the file, and that snapshot then
// replaces the file as on any other node. The origin proves that nothing is lost by this, so a crash needs no marker.

const errOtherOrigin existingData = "the structure exists, and did not begin with the data in this file; " +
	"move the file away to fetch the cluster's data, or delete the structure to import this file"

// existingData is copycat.ErrExistingData with a text that names this package's remedies.
type existingData string

func (e existingData) Error() string { return string(e) }
func (existingData) Unwrap() error   { return copycat.ErrExistingData }

// importFile creates the structure from the file, unless it exists.
func (r *replica) importFile(ctx context.Context, cc copycat.CopyCat) error {
	err := r.store.scan(ctx, func(tx *bolt.Tx) error {
		hash, size := sha256.New(), new(byteCounter)
		if err := writeContent(contextWriter{ctx, io.MultiWriter(size, hash)}, tx); err != nil {
			return err
		}
		from := origin(hash.Sum(nil))
		r.original.Store(&from)
		return streamSnapshot(ctx, from, tx, func(snapshot io.Reader) error {
			return copycat.CreateFromSnapshot(ctx, cc, r.id, snapshot, int64(snapshotHeadSize)+int64(*size), r.options.placement...)
		})
	})
	if err != nil && !errors.Is(err, copycat.ErrExists) {
		return fmt.Errorf("import: %w", err)
	}
	return nil
}

// byteCounter is a writer that only counts.
type byteCounter int64

func (c *byteCounter) Write(p []byte) (int, error) {
	*c += byteCounter(len(p))
	return len(p), nil
}
