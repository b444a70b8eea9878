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
	path   [][]byte // the names of the buckets whose lists have begun and not ended
	done   bool
}

// newLoader reads the snapshot's head. No bytes at all are an empty database.
func newLoader(from io.Reader) (*loader, error) {
	l := &loader{from: bufio.NewReaderSize(from, bufferSize)}
	head, err := l.from.Peek(snapshotHeadSize)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if l.done = len(head) == 0; l.done {
		return l, nil
	}
	rest, isOurs := bytes.CutPrefix(head, []byte(snapshotMagic))
	if !isOurs {
		return nil, fmt.Errorf("%w: the structure holds no bbolt database, or one of a newer version of copycatbolt", ErrFormat)
	}
	copy(l.origin[:], rest)
	_, err = l.from.Discard(len(head))
	return l, err
}

// load returns nil only if it has read the whole snapshot, whose checksum is verified at its end.
func (l *loader) load(f *file) error {
	for !l.done {
		err := f.write(l.loadSome)
		if errors.Is(err, io.EOF) {
			return io.ErrUnexpectedEOF
		}
		if err != nil {
			return err
		}
	}
	_, err := l.from.ReadByte()
	switch {
	case err == nil:
		return errMalformed
	case errors.Is(err, io.EOF):
		return nil
	}
	return err
}

func (l *loader) loadSome(tx *bolt.Tx) error {
	bucket := l.current(tx)
	for size := 0; size < restoreStep && !l.done; size += recordOverhead {
		kind, err := l.from.ReadByte()
		if err != nil {
			return err
		}
		if kind == recordEnd {
			if l.done = len(l.path) == 0; !l.done {
				l.path = l.path[:len(l.path)-1]
				bucket = l.current(tx)
			}
			continue
		}
		key, err := l.readBytes(bolt.MaxKeySize)
		if err != nil {
			return err
		}
		var value []byte
		switch kind {
		case recordValue:
			if value, err = l.readBytes(bolt.MaxValueSize); err == nil {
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
	for _, name := range l.path {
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
	l.path = append(l.path, name)
	bucket.FillPercent = restoreFill
	return bucket, bucket.SetSequence(sequence)
}

func (l *loader) readBytes(limit uint64) ([]byte, error) {
	length, err := binary.ReadUvarint(l.from)
	if err != nil {
		return nil, err
	}
	if length > limit {
		return nil, errMalformed
	}
	data := make([]byte, length)
	_, err = io.ReadFull(l.from, data)
	return data, err
}
