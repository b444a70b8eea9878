package snapshot

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"testing/iotest"

	"github.com/copycat-replication/copycat/internal/testing/memfs"
)

// A stream that comes in small pieces is written in large ones that end at multiples of their
// size, also behind a resume. What came before a cut counts, and the cut's error is the stream's own.
func TestCopyToAReceiver(t *testing.T) {
	t.Parallel()
	m := newMem(t)
	s := openStore(t, m)
	head, user := testHead(1), testBytes(5*maxChunk+99)
	ref := makeSnap(t, s, 1, head, user)
	file := rawFile(t, s, 1, ref)
	const cutAt = 2*maxChunk + 5000
	var ends []int64
	m.SetFault(func(op memfs.Op, _ string, off, n int64) error {
		if op == memfs.OpWrite {
			ends = append(ends, off+n)
		}
		return nil
	})

	r, err := s.Receive(2, ref)
	must(t, err)
	cut := io.MultiReader(bytes.NewReader(file[:cutAt]), iotest.ErrReader(io.ErrUnexpectedEOF))
	if n, err := io.Copy(r, iotest.HalfReader(cut)); n != cutAt || r.Offset() != cutAt || !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Fatalf("%d bytes, up to %d: %v", n, r.Offset(), err)
	}
	must(t, r.Close())
	r, err = s.Receive(2, ref)
	must(t, err)
	rest := file[r.Offset():]
	if n, err := io.Copy(r, iotest.DataErrReader(bytes.NewReader(rest))); n != int64(len(rest)) || err != nil {
		t.Fatalf("%d of %d bytes: %v", n, len(rest), err)
	}
	must(t, r.Commit())
	wantSnap(t, s, 2, ref, head, user)
	for _, end := range ends {
		if end%receivePiece != 0 && end != cutAt && end != ref.Size || len(ends) != 7 {
			t.Fatalf("writes end at %v", ends)
		}
	}
}

// A stream that goes on behind the file is not that file, however small this is.
func TestCopyOfTooMuch(t *testing.T) {
	t.Parallel()
	s := openStore(t, newMem(t))
	ref := makeSnap(t, s, 1, testHead(1), testBytes(9))
	r, err := s.Receive(2, ref)
	must(t, err)
	if _, err := r.ReadFrom(bytes.NewReader(append(rawFile(t, s, 1, ref), 0))); !errors.Is(err, ErrMismatch) {
		t.Error(err)
	}
	must(t, r.Close())
}

// To copy from Raw gives what reading gives, from wherever that has come, up to a chunk that is damaged.
func TestCopyFromRaw(t *testing.T) {
	t.Parallel()
	m := newMem(t)
	s := openStore(t, m)
	ref := makeSnap(t, s, 1, testHead(1), testBytes(3*maxChunk))
	file := rawFile(t, s, 1, ref)
	served := func(offset int64) ([]byte, error) {
		raw, err := s.Raw(1, ref, offset)
		must(t, err)
		defer raw.Close()
		var got bytes.Buffer
		_, err = io.CopyN(&got, raw, 7)
		must(t, err)
		n, err := raw.(io.WriterTo).WriteTo(&got)
		if n+7 != int64(got.Len()) {
			t.Errorf("%d bytes are counted of %d", n, got.Len()-7)
		}
		return got.Bytes(), err
	}
	for _, offset := range []int64{0, maxChunk + 1000, ref.Size - 7} {
		if got, err := served(offset); err != nil || !bytes.Equal(got, file[offset:]) {
			t.Errorf("from %d: %d bytes, %v", offset, len(got), err)
		}
	}
	const flipped = 2*maxChunk + 1000
	file[flipped]++
	putFile(t, m, s.snapPath(1, ref), file)
	if got, err := served(0); !isDamage(err) || len(got) < 2*maxChunk || len(got) > flipped {
		t.Errorf("%d bytes, and then: %v", len(got), err)
	}
}
