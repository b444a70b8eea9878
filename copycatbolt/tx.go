package copycatbolt

import (
	bolt "go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

// Tx is a transaction. Tx, [Bucket] and [Cursor] have the methods of bbolt's types, and return the errors of package
// go.etcd.io/bbolt/errors. Every result depends only on keys, values and sequences, so they lack the methods that show pages.
//
// They copy the keys and values that you pass. The slices that they return are yours in a writable transaction.
// In a read-only one the slices are as in bbolt: they are valid until the transaction ends, and you must not modify them.
//
// A Tx is not safe for concurrent use. After its function has returned, reads find nothing and writes fail with ErrTxClosed.
type Tx struct {
	overlay  *overlay // nil after the end
	mode     mode
	root     *Bucket
	opened   []*Bucket // only if it is writable
	arena    arena
	onCommit []func()
	writes   []bucketWrite // only while recording
}

type mode int

const (
	reading   mode = iota
	applying       // for an Apply function
	recording      // for Update, which needs the reads and the writes
)

func newTx(o *overlay, m mode) *Tx {
	tx := &Tx{overlay: o, mode: m}
	tx.root = tx.handleOf(o.root)
	return tx
}

// end cuts all references to the file, because a result may keep the Tx or a Bucket.
func (tx *Tx) end() {
	for _, b := range tx.opened {
		b.node, b.spans = nil, nil
	}
	*tx = Tx{root: &Bucket{tx: tx}}
}

// handleOf returns nil for nil.
func (tx *Tx) handleOf(n *node) *Bucket {
	if n == nil {
		return nil
	}
	if n.handle == nil || n.handle.tx != tx {
		n.handle = &Bucket{FillPercent: bolt.DefaultFillPercent, tx: tx, node: n}
		if tx.Writable() {
			tx.opened = append(tx.opened, n.handle)
		}
	}
	return n.handle
}

// lend prepares bytes of an entry for the caller. bbolt reuses its pages while a result may still refer to them,
// and the overlay's bytes must not change.
func (tx *Tx) lend(data []byte) []byte {
	if !tx.Writable() {
		return data
	}
	tx.overlay.inFile++
	data = tx.arena.clone(data)
	tx.overlay.inFile--
	return data
}

// Writable reports whether the transaction can write.
func (tx *Tx) Writable() bool { return tx.mode != reading }

// OnCommit adds a function that runs once the local file has the transaction's writes. In Update, it runs only in the
// calling process, and only for the attempt that succeeds. In an Apply function, it runs on every copy that applies the
// change, and must not call the database. A read-only transaction never calls it.
func (tx *Tx) OnCommit(f func()) { tx.onCommit = append(tx.onCommit, f) }

// Bucket returns a top-level bucket, or nil if it does not exist.
func (tx *Tx) Bucket(name []byte) *Bucket { return tx.root.Bucket(name) }

// CreateBucket creates a top-level bucket. See [Bucket.CreateBucket].
func (tx *Tx) CreateBucket(name []byte) (*Bucket, error) { return tx.root.CreateBucket(name) }

// CreateBucketIfNotExists returns a top-level bucket, which it creates if necessary.
func (tx *Tx) CreateBucketIfNotExists(name []byte) (*Bucket, error) {
	return tx.root.CreateBucketIfNotExists(name)
}

// DeleteBucket deletes a top-level bucket. See [Bucket.DeleteBucket].
func (tx *Tx) DeleteBucket(name []byte) error { return tx.root.DeleteBucket(name) }

// MoveBucket moves a bucket from src to dst, where nil is the top level. See [Bucket.MoveBucket].
func (tx *Tx) MoveBucket(name []byte, src, dst *Bucket) error {
	if src == nil {
		src = tx.root
	}
	if dst == nil {
		dst = tx.root
	}
	return src.MoveBucket(name, dst)
}

// Cursor returns a cursor over the top-level buckets.
func (tx *Tx) Cursor() *Cursor { return tx.root.Cursor() }

// ForEach calls each for every top-level bucket, until it returns an error.
func (tx *Tx) ForEach(each func(name []byte, b *Bucket) error) error {
	return tx.root.ForEach(func(name, _ []byte) error { return each(name, tx.root.Bucket(name)) })
}

// checkOpen returns ErrTxClosed after the end.
func (tx *Tx) checkOpen() error {
	if tx.overlay == nil {
		return bolterrors.ErrTxClosed
	}
	return nil
}

// arena makes many small copies with few allocations. Its chunks grow, so that a result keeps little memory alive.
type arena struct {
	free      []byte
	chunkSize int
}

const minChunk, maxChunk = 128, 32 << 10

// clone returns nil only for nil. The copy has no spare capacity.
func (a *arena) clone(data []byte) []byte {
	switch size := len(data); {
	case data == nil:
		return nil
	case size == 0 || size > maxChunk/8:
		own := make([]byte, len(data)) // directly before copy, so that the compiler omits the zeroing
		copy(own, data)
		return own
	case size > len(a.free):
		a.chunkSize = min(max(2*a.chunkSize, minChunk, size), maxChunk)
		a.free = make([]byte, a.chunkSize)
	}
	size := copy(a.free, data)
	own := a.free[:size:size]
	a.free = a.free[size:]
	return own
}
