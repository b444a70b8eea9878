package archive

import (
	"context"
	"errors"
)

// MaxObjectSize is the size of the largest object that an archive writes. The stores of this module refuse to
// read a larger one, with [ErrObjectTooLarge].
const MaxObjectSize = 64 << 20

// ErrObjectTooLarge reports an object of more than [MaxObjectSize] bytes, which no archive has written.
var ErrObjectTooLarge = errors.New("the object is larger than 64 MiB")

// Store keeps the objects of one archive. [Dir] and package archive/s3 implement it.
//
// Names are slash-separated paths that satisfy [io/fs.ValidPath]. An object never changes after its creation.
// All methods may be called concurrently, from several processes. They need not retry: the archiver does.
type Store interface {
	// Create stores a new object durably and atomically: a reader sees all of it or none. If the name is taken, it
	// changes nothing and returns an error that matches [io/fs.ErrExist]. After any other error the object may exist.
	// A store that repeats requests may find the name taken by its own first attempt. Create does not keep data.
	Create(ctx context.Context, name string, data []byte) error
	// Read returns an object, or an error that matches [io/fs.ErrNotExist]. The caller owns the bytes.
	Read(ctx context.Context, name string) ([]byte, error)
	// List returns the next page of the names that start with prefix and sort after the name after, in byte order.
	// The store chooses the page size. An empty page means that there are no more.
	List(ctx context.Context, prefix, after string) ([]string, error)
	// Delete removes an object. For a missing one it returns nil, or an error that matches [io/fs.ErrNotExist].
	Delete(ctx context.Context, name string) error
}
