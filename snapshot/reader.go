package snapshot

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/copycat-replication/copycat/internal/vfs"
)

// Reader reads the user's bytes of a snapshot. It holds an open file, so it
// outlives the file's removal by Retain; close it. For one goroutine.
type Reader struct {
	group   uint64
	file    vfs.File
	ahead   io.Reader // the rest of file, past the page cache; nil: file is read
	stream  *stream
	trailer trailer
	ref     Ref
	buf     []byte // a chunk
	rest    []byte // of buf, not yet handed out
	err     error  // for good
}

// Open opens a complete snapshot for reading: ErrNotFound if there is none,
// *DamageError or ErrNewerFormat if its header, head or trailer do not check,
// ErrMismatch if it is another one than the Ref names.
func (s *Store) Open(group uint64, ref Ref) (*Reader, error) {
	r, err := s.openRef(group, ref)
	return r, inGroup(group, "open", err)
}

func (s *Store) openRef(group uint64, ref Ref) (*Reader, error) {
	if err := s.checkOpen(); err != nil {
		return nil, err
	}
	file := s.snapPath(group, ref)
	f, err := s.openFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: %v", ErrNotFound, ref)
	}
	if err != nil {
		return nil, err
	}
	if f.ref == ref {
		f.group = group
		return f, nil
	}
	if baseName(f.ref) == baseName(ref) {
		err = fmt.Errorf("%w: have %v, want %v", ErrMismatch, f.ref, ref)
	} else {
		err = &DamageError{File: file, What: "holds " + f.ref.String() + ", which is not what its name says"}
	}
	return nil, errors.Join(err, f.file.Close())
}

// Head returns what the snapshot says about itself. The State belongs to the
// Reader: do not change it.
func (r *Reader) Head() Head { return r.stream.head }

// UserSize returns how many bytes Read will give in total, as the trailer
// says. If the file is damaged Read fails before or after as many.
func (r *Reader) UserSize() int64 { return int64(r.trailer.userBytes) }

// uncachedPiece is how much a Reader reads at once past the page cache, where the kernel does not read ahead.
const uncachedPiece = 1 << 20

// BypassCache keeps a large file out of the page cache. That takes less CPU time, but each read waits for the disk.
func (r *Reader) BypassCache() {
	if st := r.stream; st.size >= uncachedFrom {
		r.ahead = bufio.NewReaderSize(io.NewSectionReader(vfs.Uncached(r.file), st.pos, st.size-st.pos), uncachedPiece)
	}
}

// readPiece fills piece from the stream's position.
func (r *Reader) readPiece(piece []byte) error {
	if r.ahead == nil {
		return readFull(r.file, piece, r.stream.pos)
	}
	_, err := io.ReadFull(r.ahead, piece)
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// Read gives the user's bytes, each only after its chunk has checked, and
// io.EOF only after the whole file has. A file that does not check gives a
// *DamageError, then and on every later call.
func (r *Reader) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	for len(r.rest) == 0 {
		if r.err != nil {
			return 0, r.err
		}
		r.err = inGroupUnlessEOF(r.group, r.readChunk())
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

func inGroupUnlessEOF(group uint64, err error) error {
	if err == io.EOF {
		return err
	}
	return inGroup(group, "read", err)
}

// readChunk fills rest with the next chunk, or checks the end and gives io.EOF.
func (r *Reader) readChunk() error {
	st := r.stream
	for !st.done {
		if cap(r.buf) < st.need {
			r.buf = make([]byte, max(st.need, int(min(st.room(), maxChunk))))
		}
		piece := r.buf[:st.need]
		if err := r.readPiece(piece); err != nil {
			return st.readErr(err)
		}
		user, err := st.next(piece)
		if err != nil {
			return err
		}
		if user != nil {
			r.rest = user
			return nil
		}
	}
	return io.EOF // the last piece was the trailer, so the whole has checked
}

// Close closes the file. It may be called more than once.
func (r *Reader) Close() error {
	if r.file == nil {
		return nil
	}
	err := r.file.Close()
	r.file, r.rest, r.err = nil, nil, ErrClosed
	return inGroup(r.group, "close", err)
}

// Verify reads the whole file and checks everything in it. The errors are
// those of Open and of reading.
func (s *Store) Verify(group uint64, ref Ref) error {
	r, err := s.Open(group, ref)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, r)
	return errors.Join(err, r.Close())
}

// Raw opens the file as it is, from an offset on, for serving it to a peer. A chunk
// that does not check gives a *DamageError instead of its bytes: so whoever has the
// damaged file finds out, and not only the receiver. An offset beyond the end is an
// error; at the end it is an empty stream.
func (s *Store) Raw(group uint64, ref Ref, offset int64) (io.ReadCloser, error) {
	f, err := s.Open(group, ref)
	if err != nil {
		return nil, err
	}
	if offset < 0 || offset > ref.Size {
		err := fmt.Errorf("offset %d of %d bytes", offset, ref.Size)
		return nil, inGroup(group, "open", errors.Join(err, f.file.Close()))
	}
	return &rawReader{group: group, file: f.file, stream: f.stream, off: offset}, nil
}

// rawReader is what Raw gives.
type rawReader struct {
	group  uint64
	file   vfs.File
	stream *stream // stands after the head
	off    int64   // up to where it was read
	buf    []byte  // a chunk with its header
	rest   []byte  // of buf, not yet handed out
}

func (r *rawReader) Close() error { return r.file.Close() }

func (r *rawReader) Read(p []byte) (int, error) {
	if len(r.rest) == 0 {
		if err := r.readPart(); err != nil {
			return 0, inGroupUnlessEOF(r.group, err)
		}
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// WriteTo implements io.WriterTo: w gets whole chunks, from where they were checked.
func (r *rawReader) WriteTo(w io.Writer) (written int64, _ error) {
	for {
		if len(r.rest) == 0 {
			if err := r.readPart(); err == io.EOF {
				return written, nil
			} else if err != nil {
				return written, inGroup(r.group, "read", err)
			}
		}
		n, err := w.Write(r.rest)
		r.rest, written = r.rest[n:], written+int64(n)
		if err != nil {
			return written, err
		}
	}
}

// readPart fills rest with what comes next. Head and trailer were checked when the file
// was opened. Each chunk but the last is full, so its place tells its number.
func (r *rawReader) readPart() error {
	const full = chunkHeader + maxChunk
	st := r.stream
	head, end := st.pos, st.size-trailerLen
	from, to, chunk := r.off, st.size, false
	switch {
	case r.off == st.size:
		return io.EOF
	case r.off < head:
		to = min(head, r.off+full)
	case r.off < end:
		from = r.off - (r.off-head)%full
		to, chunk = min(from+full, end), true
	}
	if r.buf == nil {
		r.buf = make([]byte, min(full, st.size))
	}
	part := r.buf[:to-from]
	var file io.ReaderAt = r.file
	if st.size >= uncachedFrom {
		file = vfs.Uncached(r.file)
	}
	if err := readFull(file, part, from); errors.Is(err, io.ErrUnexpectedEOF) {
		return &DamageError{File: st.path, Offset: from, What: "the file ends here"}
	} else if err != nil {
		return fmt.Errorf("read %s at %d: %w", st.path, from, err)
	}
	if chunk {
		number, hdr := uint64((from-head)/full), part[:chunkHeader]
		if chunkCRC(st.seed, number, hdr[:4], part[chunkHeader:]) != binary.LittleEndian.Uint32(hdr[4:]) {
			return &DamageError{File: st.path, Offset: from, What: fmt.Sprintf("CRC of chunk %d is wrong", number)}
		}
	}
	r.rest, r.off = part[r.off-from:], to
	return nil
}
