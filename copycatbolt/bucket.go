package copycatbolt

import (
	bolt "go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

// Bucket is a collection of keys, each with a value or a nested bucket. See [Tx] for what differs from bbolt.
// Once it is deleted or moved, its reads find nothing and its writes fail with ErrBucketNotFound.
type Bucket struct {
	// FillPercent says how full bbolt fills the pages that it splits, for the writes that follow in this transaction.
	// Raise it for keys that are mostly appended. It affects only the size of the file.
	FillPercent float64

	tx    *Tx
	node  *node
	spans []span // that the transaction has read, while it is recording
}

// Tx returns the bucket's transaction.
func (b *Bucket) Tx() *Tx { return b.tx }

// Writable reports whether the transaction can write.
func (b *Bucket) Writable() bool { return b.tx.Writable() }

func (b *Bucket) isReadable() bool { return b.tx.checkOpen() == nil && !b.node.isDeleted() }

func (b *Bucket) checkWritable() error {
	if err := b.tx.checkOpen(); err != nil {
		return err
	}
	if !b.tx.Writable() {
		return bolterrors.ErrTxNotWritable
	}
	if b.node.isDeleted() {
		return bolterrors.ErrBucketNotFound
	}
	return nil
}

// write takes the caller's bytes.
func (b *Bucket) write(w write) error {
	if err := b.checkWritable(); err != nil {
		return err
	}
	if fill := b.FillPercent; fill > 0 && fill != bolt.DefaultFillPercent && fill != b.node.fill {
		if err := b.perform(write{operation: opSetFill, number: uint64(min(fill, 1) * fillScale)}); err != nil {
			return err
		}
		b.node.fill = fill
	}
	w.key, w.value = b.tx.arena.clone(w.key), b.tx.arena.clone(w.value)
	return b.perform(w)
}

func (b *Bucket) perform(w write) error {
	err := b.node.perform(w)
	if b.tx.mode != recording {
		return err
	}
	// A put or a deletion that succeeds has told nothing, unless the key becomes a bucket. Then the copies reject it.
	if isBlind := err == nil && (w.operation == opPut || w.operation == opDelete); !isBlind {
		b.noteKey(w.key)
	}
	if err == nil {
		b.tx.writes = append(b.tx.writes, bucketWrite{b.node.path, w})
	}
	return err
}

// isRecorded reports whether reads of the bucket matter to an update. They do not if the update has created the bucket.
func (b *Bucket) isRecorded() bool { return b.tx.mode == recording && b.node.stored != nil }

// noteSpan keeps the span's bytes.
func (b *Bucket) noteSpan(s span) {
	if b.isRecorded() {
		b.spans = appendSpan(b.spans, s)
	}
}

func (b *Bucket) noteKey(key []byte) {
	if b.isRecorded() && len(key) > 0 {
		b.noteSpan(spanOf(b.tx.arena.clone(key)))
	}
}

// noteAll notes the bucket's sequence and keys, and those of all nested buckets.
func (b *Bucket) noteAll() {
	if b == nil || b.tx.mode != recording {
		return
	}
	b.noteSpan(span{first: []byte(sequenceKey), isOpen: true})
	for e := range b.node.entriesFrom(nil) {
		if e.isBucket() {
			b.Bucket(e.key).noteAll()
		}
	}
}

// Get returns the value of a key, or nil if the key does not exist or is a nested bucket. An empty value is not nil.
func (b *Bucket) Get(key []byte) []byte {
	if !b.isReadable() || len(key) == 0 {
		return nil
	}
	b.noteKey(key)
	return b.tx.lend(b.node.lookup(key).value)
}

// Put sets the value of a key. It fails for an empty key, one above bbolt's MaxKeySize, and one that is a nested bucket.
func (b *Bucket) Put(key, value []byte) error {
	return b.write(write{operation: opPut, key: key, value: value})
}

// Delete removes a key, if it exists. It fails with ErrIncompatibleValue for a nested bucket.
func (b *Bucket) Delete(key []byte) error { return b.write(write{operation: opDelete, key: key}) }

// Bucket returns a nested bucket, or nil if it does not exist.
func (b *Bucket) Bucket(name []byte) *Bucket {
	if !b.isReadable() || len(name) == 0 {
		return nil
	}
	if !b.tx.Writable() { // the overlay need not remember it
		return b.tx.handleOf(b.node.openStored(name))
	}
	b.noteKey(name)
	return b.tx.handleOf(b.node.child(name))
}

// CreateBucket creates a nested bucket. It fails with ErrBucketExists if there is one, and with ErrIncompatibleValue
// if the key has a value.
func (b *Bucket) CreateBucket(name []byte) (*Bucket, error) {
	if err := b.write(write{operation: opCreateBucket, key: name}); err != nil {
		return nil, err
	}
	return b.Bucket(name), nil
}

// CreateBucketIfNotExists returns a nested bucket, which it creates if necessary.
func (b *Bucket) CreateBucketIfNotExists(name []byte) (*Bucket, error) {
	if err := b.checkWritable(); err != nil {
		return nil, err
	}
	if existing := b.Bucket(name); existing != nil {
		return existing, nil
	}
	return b.CreateBucket(name)
}

// DeleteBucket deletes a nested bucket with all that is in it. It fails with ErrBucketNotFound if there is none.
// Each copy reads the deleted values, to update its digest.
func (b *Bucket) DeleteBucket(name []byte) error {
	return b.write(write{operation: opDeleteBucket, key: name})
}

// MoveBucket moves a nested bucket into dst, which must not have that key. Unlike bbolt, each copy rewrites all keys of the bucket.
func (b *Bucket) MoveBucket(name []byte, dst *Bucket) error {
	if err := dst.checkWritable(); err != nil {
		return err
	}
	if dst.tx != b.tx {
		return bolterrors.ErrDifferentDB
	}
	b.Bucket(name).noteAll() // later reads of the copy are not noted
	dst.noteKey(name)
	return b.write(write{operation: opMoveBucket, key: name, value: []byte(dst.node.path)})
}

// Sequence returns the bucket's sequence number, without changing it.
func (b *Bucket) Sequence() uint64 {
	if !b.isReadable() {
		return 0
	}
	b.noteSpan(spanOf([]byte(sequenceKey)))
	return b.node.sequence
}

// SetSequence sets the bucket's sequence number.
func (b *Bucket) SetSequence(sequence uint64) error {
	return b.write(write{operation: opSetSequence, number: sequence})
}

// NextSequence increments the bucket's sequence number, and returns it.
func (b *Bucket) NextSequence() (uint64, error) {
	next := b.Sequence() + 1
	if err := b.SetSequence(next); err != nil {
		return 0, err
	}
	return next, nil
}

// Cursor returns a new cursor over the bucket.
func (b *Bucket) Cursor() *Cursor { return &Cursor{bucket: b, walker: walker{node: b.node}} }

// ForEach calls each for every key in order, until it returns an error. The value of a nested bucket is nil.
// each may write to the bucket: the loop continues with the next key that exists then.
func (b *Bucket) ForEach(each func(key, value []byte) error) error {
	if err := b.tx.checkOpen(); err != nil {
		return err
	}
	c := b.Cursor()
	for key, value := c.First(); key != nil; key, value = c.Next() {
		if err := each(key, value); err != nil {
			return err
		}
	}
	return nil
}

// ForEachBucket is ForEach for the nested buckets only.
func (b *Bucket) ForEachBucket(each func(name []byte) error) error {
	if err := b.tx.checkOpen(); err != nil {
		return err
	}
	c := b.Cursor()
	for e := c.first(); e.exists(); e = c.step(forward) {
		if !e.isBucket() {
			continue
		}
		if err := each(b.tx.lend(e.key)); err != nil {
			return err
		}
	}
	return nil
}

// BucketStats has those fields of bbolt's BucketStats that do not depend on pages.
type BucketStats struct {
	// KeyN counts the keys of the bucket and of all nested buckets. The name of a nested bucket is a key too.
	KeyN int
	// BucketN counts the bucket itself and all nested buckets.
	BucketN int
}

// Stats counts keys and buckets by reading them all. Unlike bbolt's, it includes the writes of this transaction.
func (b *Bucket) Stats() BucketStats {
	stats := BucketStats{BucketN: 1}
	c := b.Cursor()
	for e := c.first(); e.exists(); e = c.step(forward) {
		if stats.KeyN++; e.isBucket() {
			nested := b.Bucket(e.key).Stats()
			stats.KeyN += nested.KeyN
			stats.BucketN += nested.BucketN
		}
	}
	return stats
}
