package snapshot

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"slices"
	"testing"
)

func TestNewerVersions(t *testing.T) {
	t.Parallel()
	le := binary.LittleEndian
	m := newMem(t)
	s := openStore(t, m)
	ref := makeSnap(t, s, 1, testHead(1), []byte("x"))
	b := rawFile(t, s, 1, ref)
	le.PutUint16(b[8:], majorVersion+1)
	le.PutUint32(b[16:], checksum(0, b[:16]))
	putFile(t, m, s.snapPath(1, ref), b)
	if _, err := s.Open(1, ref); !errors.Is(err, ErrNewerFormat) || isDamage(err) {
		t.Fatalf("newer major version: %v", err)
	}
	if err := s.Verify(1, ref); !errors.Is(err, ErrNewerFormat) {
		t.Fatal(err)
	}
	if refs, err := s.List(1); len(refs) != 0 || err != nil {
		t.Fatal(refs, err)
	}
	r, err := s.Receive(2, ref)
	must(t, err)
	if _, err := r.Write(b); !errors.Is(err, ErrNewerFormat) {
		t.Fatalf("receiving it: %v", err)
	}
	must(t, r.Close())
	if kept, err := m.Exists(s.partPath(2, ref)); kept || err != nil {
		t.Fatalf("what came of it is kept, to be found wrong by each new attempt: %v", err)
	}

	// A newer minor version may add fields after the state.
	body := append(make([]byte, headFixed), "state, and a field of 1.9"...)
	le.PutUint32(body[68:], 5)
	hdr := header{major: majorVersion, minor: minorVersion + 9, crc: 77}
	piece := le.AppendUint32(body, checksum(77, body))
	if h, err := decodeHead(hdr, piece); err != nil || string(h.State) != "state" {
		t.Fatalf("%q, %v", h.State, err)
	}
	hdr.minor = minorVersion
	if _, err := decodeHead(hdr, piece); err == nil {
		t.Fatal("bytes after the state in a file of our own version")
	}
}

// goldenFiles hold the same snapshot in each version, the newest last.
var goldenFiles = []string{"testdata/v1.0.snap", "testdata/v2.0.snap"}

// TestGolden keeps the format as it is.
func TestGolden(t *testing.T) {
	t.Parallel()
	s := openStore(t, newMem(t))
	written := rawFile(t, s, 1, makeSnap(t, s, 1, testHead(4711), testBytes(1000)))
	golden := goldenFiles[len(goldenFiles)-1]
	if os.Getenv("UPDATE_GOLDEN") != "" {
		must(t, os.WriteFile(golden, written, 0o644))
	}
	want, err := os.ReadFile(golden)
	must(t, err)
	if !bytes.Equal(want, written) {
		t.Errorf("what is written is not %s: a new version?", golden)
	}
}

// A file of any version that was ever written is received, read and served as it is.
func TestEveryVersionReads(t *testing.T) {
	t.Parallel()
	for _, name := range goldenFiles {
		file, err := os.ReadFile(name)
		must(t, err)
		end, err := decodeTrailer(file[len(file)-trailerLen:], int64(len(file)))
		must(t, err)
		s, head := openStore(t, newMem(t)), testHead(4711)
		ref := refOf(head, end.size, end.sum)
		r, err := s.Receive(1, ref)
		must(t, err)
		_, err = r.Write(file)
		must(t, errors.Join(err, r.Commit()))
		wantSnap(t, s, 1, ref, head, testBytes(1000))
		raw, err := s.Raw(1, ref, 0)
		must(t, err)
		served, err := io.ReadAll(raw)
		must(t, errors.Join(err, raw.Close()))
		if !bytes.Equal(served, file) {
			t.Errorf("%s is served as another file", name)
		}
	}
}

// version1 is a file as version 1 wrote it: its checksum is the SHA-256 of all before the trailer.
func version1(head Head, user []byte) (file []byte, ref Ref) {
	le := binary.LittleEndian
	file, _ = appendHead(nil, head)
	le.PutUint16(file[8:], 1)
	headerCRC := checksum(0, file[:headerLen-crcLen])
	le.PutUint32(file[headerLen-crcLen:], headerCRC)
	seed := checksum(headerCRC, file[headerLen:len(file)-crcLen])
	le.PutUint32(file[len(file)-crcLen:], seed)
	end := trailer{userBytes: uint64(len(user))}
	for data := range slices.Chunk(user, maxChunk) {
		header := make([]byte, chunkHeader)
		putChunkHeader(header, seed, end.chunks, data)
		file = slices.Concat(file, header, data)
		end.chunks++
	}
	end.size, end.sum = int64(len(file))+trailerLen, sha256.Sum256(file)
	return appendTrailer(file, end), refOf(head, end.size, end.sum)
}

// The transfer of a file of version 1 with several chunks goes on after a cut, in this process and in another.
func TestVersion1IsResumed(t *testing.T) {
	t.Parallel()
	golden, err := os.ReadFile(goldenFiles[0])
	must(t, err)
	if file, _ := version1(testHead(4711), testBytes(1000)); !bytes.Equal(file, golden) {
		t.Fatal("version1 does not write what version 1 wrote")
	}
	head, user := testHead(1), testBytes(3*maxChunk+99)
	file, ref := version1(head, user)
	m := newMem(t)
	s := openStore(t, m)
	resume := func(chunks int64) *Receiver {
		r, err := s.Receive(1, ref)
		must(t, err)
		if r.Offset()/maxChunk != chunks {
			t.Fatalf("goes on at %d, want behind %d chunks", r.Offset(), chunks)
		}
		_, err = r.Write(file[r.Offset():min(ref.Size, (chunks+1)*maxChunk+maxChunk/2)])
		must(t, err)
		return r
	}
	must(t, resume(0).Close())
	must(t, resume(1).Close())
	must(t, s.Close())
	s = openStore(t, m)
	must(t, resume(2).Commit())
	wantSnap(t, s, 1, ref, head, user)
}
