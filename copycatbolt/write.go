package copycatbolt

import (
	"fmt"

	bolt "go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

// operation is the kind of a write. The numbers are part of the format of an envelope.
type operation byte

const (
	opPut operation = iota + 1
	opDelete
	opCreateBucket
	opDeleteBucket
	opMoveBucket  // the value is the path of the target
	opSetSequence // to the number
	opSetFill     // the number is bbolt's FillPercent in thousandths
	opSetVersion  // to the number

	lastOperation = opSetVersion
)

const fillScale = 1000

// write is one call that changes a bucket. The overlay keeps its bytes.
type write struct {
	operation  operation
	key, value []byte
	number     uint64
}

// bucketWrite is a write with its place.
type bucketWrite struct {
	bucket bucketPath
	write
}

func (w bucketWrite) mayGrow() bool { return w.operation == opPut || w.operation == opCreateBucket }

var (
	errMetaName       = fmt.Errorf("%w: the name %s is reserved", bolterrors.ErrIncompatibleValue, MetaBucket)
	errTopSequence    = fmt.Errorf("%w: the top level has no sequence", bolterrors.ErrIncompatibleValue)
	errMoveIntoItself = fmt.Errorf("%w: a bucket cannot move into itself", bolterrors.ErrSameBuckets)
)

// perform makes a write, or returns the error that bbolt would. After an error nothing has changed.
func (n *node) perform(w write) error {
	switch w.operation {
	case opPut:
		return n.put(w.key, w.value)
	case opDelete:
		return n.delete(w.key)
	case opCreateBucket:
		return n.createBucket(w.key)
	case opDeleteBucket:
		return n.deleteBucket(w.key)
	case opMoveBucket:
		return n.moveBucket(w.key, n.overlay.find(bucketPath(w.value)))
	case opSetSequence:
		if n.parent == nil {
			return errTopSequence
		}
		n.setSequence(w.number)
	case opSetFill:
		n.fill = float64(w.number) / fillScale
	case opSetVersion:
		n.overlay.knownVersion = new(w.number)
	}
	return nil
}

func (n *node) put(key, value []byte) error {
	switch {
	case len(key) == 0:
		return bolterrors.ErrKeyRequired
	case len(key) > bolt.MaxKeySize:
		return bolterrors.ErrKeyTooLarge
	case int64(len(value)) > bolt.MaxValueSize:
		return bolterrors.ErrValueTooLarge
	case isMetaBucket(n.path, key):
		return errMetaName
	}
	old := n.lookup(key)
	if old.isBucket() {
		return bolterrors.ErrIncompatibleValue
	}
	if value == nil {
		value = []byte{}
	}
	n.replace(key, old, entry{key, value})
	return nil
}

func (n *node) delete(key []byte) error {
	old := n.lookup(key)
	if old.isBucket() {
		return bolterrors.ErrIncompatibleValue
	}
	if old.exists() {
		n.replace(key, old, entry{})
	}
	return nil
}

func (n *node) createBucket(name []byte) error {
	switch old := n.lookup(name); {
	case len(name) == 0:
		return bolterrors.ErrBucketNameRequired
	case isMetaBucket(n.path, name):
		return errMetaName
	case old.isBucket():
		return bolterrors.ErrBucketExists
	case old.exists():
		return bolterrors.ErrIncompatibleValue
	}
	n.replace(name, entry{}, entry{key: name})
	return nil
}

func (n *node) lookupBucket(name []byte) (entry, error) {
	switch e := n.lookup(name); {
	case !e.exists():
		return e, bolterrors.ErrBucketNotFound
	case e.isValue():
		return e, bolterrors.ErrIncompatibleValue
	default:
		return e, nil
	}
}

func (n *node) deleteBucket(name []byte) error {
	old, err := n.lookupBucket(name)
	if err == nil {
		n.replace(name, old, entry{})
	}
	return err
}

// moveBucket copies and deletes, because the digest of each key depends on the path of its bucket.
func (n *node) moveBucket(name []byte, target *node) error {
	old, err := n.lookupBucket(name)
	switch {
	case err != nil:
		return err
	case target == nil:
		return bolterrors.ErrBucketNotFound
	case target == n:
		return bolterrors.ErrSameBuckets
	case target.isWithin(n.child(name)):
		return errMoveIntoItself
	}
	if err := target.createBucket(name); err != nil {
		return err
	}
	n.overlay.inFile++
	target.child(name).copyFrom(n.child(name))
	n.overlay.inFile--
	n.replace(name, old, entry{})
	return nil
}

// copyFrom fills a new bucket. It needs no undo steps, because a rollback drops the whole bucket.
func (n *node) copyFrom(source *node) {
	n.sequence = source.sequence
	for e := range source.entriesFrom(nil) {
		if n.setWritten(e.key, e); e.isBucket() {
			child := n.newChild(e.key)
			n.setChild(e.key, child)
			child.copyFrom(source.child(e.key))
		}
	}
}
