package base

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
)

// maxRecordBytes bounds one message of a snapshot, and so the memory that streaming needs.
const maxRecordBytes = 16 << 20

// Writer streams the records of a snapshot.
type Writer struct {
	to  *bufio.Writer
	buf []byte
}

// Write appends a record of at most 16 MiB. The caller may reuse m.
func (w *Writer) Write(m Message) error {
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

func writeSnapshot(to io.Writer, f Format, records func(*Writer) error) error {
	w, header := &Writer{to: bufio.NewWriter(to)}, f.header()
	if _, err := w.to.Write(header[:]); err != nil {
		return err
	}
	if err := records(w); err != nil {
		return err
	}
	if err := w.to.WriteByte(0); err != nil {
		return err
	}
	return w.to.Flush()
}

// Reader streams the records of a snapshot.
type Reader struct {
	from    *bufio.Reader
	version byte
	buf     []byte
	ended   bool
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

func (r *Reader) next() error {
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
	case !errors.Is(err, io.EOF):
		return err
	}
	return nil
}
