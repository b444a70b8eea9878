package base

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"slices"
)

// maxRecordBytes bounds one message of a snapshot, and so the memory that streaming needs. The largest is a map's
// event with two large values. Builds before format version 4 read 16 MiB, which no record without a large value exceeds.
const maxRecordBytes = 2*MaxLargeValueBytes + commandOverhead

// Writer streams the records of a snapshot. Its first error fails the snapshot.
type Writer struct {
	to  *bufio.Writer
	buf []byte
	err error
}

// Write appends a record of at most maxRecordBytes. The caller may reuse m. From the first error on, Write does nothing
// and returns false.
func (w *Writer) Write(m Message) bool {
	if w.err == nil {
		w.err = w.write(m)
	}
	return w.err == nil
}

func (w *Writer) write(m Message) error {
	size := m.Size()
	if err := CheckSize("snapshot record", size, maxRecordBytes); err != nil {
		return err
	}
	w.buf = binary.AppendUvarint(w.buf[:0], uint64(size)+1)
	start := len(w.buf)
	w.buf = slices.Grow(w.buf, size)[:start+size]
	if _, err := m.MarshalToSizedBuffer(w.buf[start:]); err != nil {
		return err
	}
	_, err := w.to.Write(w.buf)
	return err
}

func writeSnapshot(to io.Writer, f Format, records func(*Writer)) error {
	w, header := &Writer{to: bufio.NewWriter(to)}, f.header()
	_, w.err = w.to.Write(header[:])
	if records(w); w.err != nil {
		return w.err
	}
	return cmp.Or(w.to.WriteByte(0), w.to.Flush())
}

// Reader streams the records of a snapshot.
type Reader struct {
	from    *bufio.Reader
	version byte
	buf     []byte
	ended   bool
	err     error // of Records
}

func openSnapshot(from io.Reader, f Format) (*Reader, error) {
	r := &Reader{from: bufio.NewReader(from)}
	header, err := r.from.Peek(headerBytes)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if r.version, _, err = f.open(header); err != nil {
		return nil, err
	}
	_, err = r.from.Discard(headerBytes)
	return r, err
}

// Read resets m and decodes the next record into it. It returns io.EOF after the last record, and
// io.ErrUnexpectedEOF if the snapshot is truncated.
func (r *Reader) Read(m Message) error {
	if err := r.next(); err != nil {
		return err
	}
	m.Reset()
	return m.Unmarshal(r.buf)
}

// Rest is the count of Records that stands for all remaining ones.
const Rest = math.MaxUint64

// Records iterates over the next count records, which it decodes into one message. An error ends the loop and all
// later reads, and fails the snapshot. what names a record in that error.
func Records[M any, P interface {
	*M
	Message
}](r *Reader, what string, count uint64) iter.Seq[P] {
	return func(yield func(P) bool) {
		for m, left := P(new(M)), count; left > 0 && r.err == nil; left-- {
			switch err := r.Read(m); {
			case count == Rest && errors.Is(err, io.EOF):
				return
			case err != nil:
				r.err = fmt.Errorf("read %s: %w", what, err)
			case !yield(m):
				return
			}
		}
	}
}

func (r *Reader) next() error {
	if r.err != nil {
		return r.err
	}
	if r.ended {
		return io.EOF
	}
	n, err := binary.ReadUvarint(r.from)
	switch {
	case err != nil:
	case n == 0:
		r.ended = true
		return io.EOF
	case n-1 > maxRecordBytes:
		return fmt.Errorf("corrupt snapshot: record of %d bytes", n-1)
	default:
		r.buf = slices.Grow(r.buf[:0], int(n-1))[:n-1]
		_, err = io.ReadFull(r.from, r.buf)
	}
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// finish checks that the machine has read every record.
func (r *Reader) finish() error {
	switch err := r.next(); {
	case err == nil:
		return errors.New("corrupt snapshot: surplus records")
	case r.err != nil, !errors.Is(err, io.EOF):
		return err
	}
	return nil
}
