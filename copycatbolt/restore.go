package copycatbolt

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	bolt "go.etcd.io/bbolt"
)

const (
	// bbolt holds a transaction in memory, so a restore commits after this many bytes. A record counts recordOverhead more.
	restoreStep    = 8 << 20
	recordOverhead = 256
	// restoreFill leaves some room in each page, or else nearly every later insertion would split one.
	restoreFill = 0.9
)

var errMalformed = fmt.Errorf("%w: the snapshot is malformed", ErrFormat)

// loader reads a snapshot into an empty database.
type loader struct {
	from   *bufio.Reader
	origin origin
	open   []bucketPath // the buckets whose lists have begun and not ended, the top level first
	sum    digest       // of what has been read
}

// newLoader reads the snapshot's head. No bytes at all are an empty database.
func newLoader(from io.Reader) (*loader, error) {
	l := &loader{from: bufio.NewReaderSize(from, bufferSize)}
	head, err := l.from.Peek(snapshotHeadSize)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if len(head) == 0 {
		return l, nil
	}
	l.open = []bucketPath{topLevel}
	rest, isOurs := bytes.CutPrefix(head, []byte(snapshotMagic))
	if !isOurs {
		return nil, fmt.Errorf("%w: the structure holds no bbolt database, or one of a newer version of copycatbolt", ErrFormat)
	}
	copy(l.origin[:], rest)
	_, err = l.from.Discard(len(head))
	return l, err
}

// load returns the digest of the content. It succeeds only if it has read the whole snapshot, whose checksum is verified at its end.
func (l *loader) load(f *file) (digest, error) {
	for !l.isDone() {
		err := f.write(l.loadSome)
		if errors.Is(err, io.EOF) {
			return 0, io.ErrUnexpectedEOF
		}
		if err != nil {
			return 0, err
		}
	}
	_, err := l.from.ReadByte()
	switch {
	case err == nil:
		return 0, errMalformed
	case errors.Is(err, io.EOF):
		return l.sum, nil
	}
	return 0, err
}

func (l *loader) isDone() bool { return len(l.open) == 0 }

// path is that of the bucket whose list is being read.
func (l *loader) path() bucketPath { return l.open[len(l.open)-1] }

func (l *loader) loadSome(tx *bolt.Tx) error {
	bucket := l.current(tx)
	for size := 0; size < restoreStep; size += recordOverhead {
		kind, err := l.from.ReadByte()
		if err != nil {
			return err
		}
		if kind == recordEnd {
			if l.open = l.open[:len(l.open)-1]; l.isDone() {
				return nil
			}
			bucket = l.current(tx)
			continue
		}
		key, err := l.readBytes() // a bucket's name may exceed MaxKeySize, and Put checks a key
		if err != nil {
			return err
		}
		var value []byte
		switch kind {
		case recordValue:
			if value, err = l.readBytes(); err == nil {
				l.sum += valueDigest(l.path(), key, value)
				err = bucket.Put(key, value)
			}
		case recordBucket:
			bucket, err = l.enter(bucket, key)
		default:
			err = errMalformed
		}
		if err != nil {
			return err
		}
		size += len(key) + len(value)
	}
	return nil
}

// current returns the bucket whose list is being read.
func (l *loader) current(tx *bolt.Tx) *bolt.Bucket {
	bucket := tx.Cursor().Bucket()
	for name := range l.path().names() {
		bucket = bucket.Bucket(name)
		bucket.FillPercent = restoreFill
	}
	return bucket
}

// enter creates a bucket, and reads its sequence.
func (l *loader) enter(parent *bolt.Bucket, name []byte) (*bolt.Bucket, error) {
	sequence, err := binary.ReadUvarint(l.from)
	if err != nil {
		return nil, err
	}
	bucket, err := parent.CreateBucket(name)
	if err != nil {
		return nil, err
	}
	path := l.path().child(name)
	if !isMetaBucket(l.path(), name) {
		l.sum += bucketDigest(path, sequence)
	}
	l.open = append(l.open, path)
	bucket.FillPercent = restoreFill
	return bucket, bucket.SetSequence(sequence)
}

func (l *loader) readBytes() ([]byte, error) {
	length, err := binary.ReadUvarint(l.from)
	if err != nil {
		return nil, err
	}
	if length > bolt.MaxValueSize {
		return nil, errMalformed
	}
	data := make([]byte, length)
	_, err = io.ReadFull(l.from, data)
	return data, err
}
