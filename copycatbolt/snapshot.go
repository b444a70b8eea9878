package copycatbolt

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"sync"

	bolt "go.etcd.io/bbolt"
)

// A snapshot is snapshotMagic, the origin, and the content. The content is a list of records, in the order of the keys:
//
//	recordValue   key value
//	recordBucket  name sequence, followed by the bucket's own list
//	recordEnd     ends each list, also the outermost one
//
// A number is a uvarint, and bytes follow their length. MetaBucket appears only after a migration, without its keys.
const (
	snapshotMagic    = "copycatbolt/1\n"
	snapshotHeadSize = len(snapshotMagic) + len(origin{})
)

const (
	recordEnd byte = iota
	recordValue
	recordBucket
)

const bufferSize = 64 << 10

// writeSnapshot writes an empty database if tx is nil.
func writeSnapshot(w io.Writer, from origin, tx *bolt.Tx) error {
	if _, err := w.Write(append([]byte(snapshotMagic), from[:]...)); err != nil {
		return err
	}
	if tx == nil {
		_, err := w.Write([]byte{recordEnd})
		return err
	}
	return writeContent(w, tx)
}

// streamSnapshot lets consume read a snapshot while it is written.
func streamSnapshot(ctx context.Context, from origin, tx *bolt.Tx, consume func(io.Reader) error) error {
	snapshot, w := io.Pipe()
	var writing sync.WaitGroup
	defer writing.Wait()
	defer func() { _ = snapshot.Close() }() // ends the writer; it never fails
	writing.Go(func() {
		_ = w.CloseWithError(catchCorruption(func() error { return writeSnapshot(contextWriter{ctx, w}, from, tx) }))
	})
	return consume(snapshot)
}

// writeContent writes all that the copies share. Equal databases give equal bytes, whatever their pages look like.
func writeContent(w io.Writer, tx *bolt.Tx) error {
	buffered := bufio.NewWriterSize(w, bufferSize)
	if err := writeList(buffered, tx.Cursor().Bucket(), true); err != nil {
		return err
	}
	return buffered.Flush()
}

// writeList checks only the last write of each record, because a bufio.Writer keeps its first error.
func writeList(w *bufio.Writer, b *bolt.Bucket, isTopLevel bool) error {
	err := forEachInOrder(b, func(key, value []byte) error {
		if isTopLevel && string(key) == MetaBucket {
			return writeVersion(w, storedVersion(b))
		}
		if value != nil {
			writeHead(w, recordValue, key, uint64(len(value)))
			_, err := w.Write(value)
			return err
		}
		nested := b.Bucket(key)
		writeHead(w, recordBucket, key, nested.Sequence())
		return writeList(w, nested, false)
	})
	if err != nil {
		return err
	}
	return w.WriteByte(recordEnd)
}

func writeVersion(w *bufio.Writer, version uint64) error {
	if version == 0 {
		return nil
	}
	writeHead(w, recordBucket, []byte(MetaBucket), version)
	return w.WriteByte(recordEnd)
}

// forEachInOrder is ForEach for a bucket that may be corrupt.
func forEachInOrder(b *bolt.Bucket, each func(key, value []byte) error) error {
	var previous []byte
	return b.ForEach(func(key, value []byte) error {
		if bytes.Compare(previous, key) >= 0 {
			return fmt.Errorf("%w: the keys of a bucket are out of order", ErrCorrupt)
		}
		previous = key
		return each(key, value)
	})
}

func writeHead(w *bufio.Writer, kind byte, key []byte, number uint64) {
	head := binary.AppendUvarint(append(w.AvailableBuffer(), kind), uint64(len(key)))
	_, _ = w.Write(binary.AppendUvarint(append(head, key...), number))
}
