package copycatbolt

import (
	"bytes"
	"errors"
	"reflect"
	"unsafe"

	bolt "go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

// Each copy begins its transactions at other changes, so a change must not notice whether the previous one was committed.
// bbolt would show that in two ways:
//
//   - Until the commit, it keeps the very slice that Put was given. A later change would read nil instead of an empty value,
//     or overwrite the value by reusing its buffer. So the new values are copied after each change.
//   - Until the commit, it keeps empty pages, and Cursor.Last never returns in a bucket that has only those. So a change that
//     empties such a bucket ends its transaction.
//
// bbolt's logger names the keys but not their buckets, so each key is looked up in all buckets that the transaction has
// opened. A commit takes the place of the lookups once they have cost about as much.

// maxLookups is about how many keys can be looked up in the time of one commit.
const maxLookups = 16384

// isolator makes one transaction read as it will after its commit.
type isolator struct {
	tx      *bolt.Tx
	lookups int
	copies  map[*byte]bool
}

func newIsolator(tx *bolt.Tx) *isolator { return &isolator{tx: tx, copies: map[*byte]bool{}} }

// isolate follows a change that has put the keys. If it returns false, no further change may use the transaction.
func (s *isolator) isolate(keys [][]byte) bool { return s.isolateBelow(s.tx.Cursor().Bucket(), keys) }

func (s *isolator) isolateBelow(b *bolt.Bucket, keys [][]byte) bool {
	children, known := openedChildren(b)
	if s.lookups += 1 + len(keys); !known || s.lookups > maxLookups {
		return false
	}
	cursor := b.Cursor()
	first, _ := cursor.First()
	if hasOnlyEmptyPages := first == nil && b.Root() != 0; hasOnlyEmptyPages {
		return false
	}
	for _, key := range keys {
		found, value := cursor.Seek(key)
		if !bytes.Equal(found, key) || s.isStable(value) {
			continue
		}
		own := append(make([]byte, 0, len(value)), value...)
		s.copies[unsafe.SliceData(own)] = true
		err := b.Put(key, own)
		if isBucket := errors.Is(err, bolterrors.ErrIncompatibleValue); err != nil && !isBucket {
			return false
		}
	}
	for _, name := range children {
		if !s.isolateBelow(b.Bucket([]byte(name.String())), keys) {
			return false
		}
	}
	return true
}

// isStable reports whether a value is in the file or has been copied. Such a value has no spare capacity for an append to write to.
func (s *isolator) isStable(value []byte) bool {
	if value == nil || cap(value) > len(value) {
		return false
	}
	return s.copies[unsafe.SliceData(value)] || newDetacher(s.tx).isMapped(reflect.ValueOf(value))
}

// openedChildren returns the names of the nested buckets that the transaction has opened. bbolt lists them only in a
// private field. If a later version lacks that field, each change ends its transaction.
func openedChildren(b *bolt.Bucket) (names []reflect.Value, known bool) {
	if !hasChildrenField {
		return nil, false
	}
	return reflect.ValueOf(b).Elem().FieldByIndex(childrenField.Index).MapKeys(), true
}

var (
	childrenField, _ = reflect.TypeFor[bolt.Bucket]().FieldByName("buckets")
	hasChildrenField = childrenField.Type == reflect.TypeFor[map[string]*bolt.Bucket]()
)
