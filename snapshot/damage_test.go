package snapshot

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"runtime"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/memfs"
)

// checkBroken wants that neither Verify nor a full read takes the file for whole,
// and that List does not when the damage is outside of the chunks.
func checkBroken(t *testing.T, s *Store, ref Ref, what string) {
	t.Helper()
	if err := s.Verify(1, ref); !isDamage(err) {
		t.Fatalf("%s: Verify gave %v", what, err)
	}
	if _, _, err := readSnap(s, 1, ref); !isDamage(err) {
		t.Fatalf("%s: reading gave %v", what, err)
	}
}

func TestEveryTruncation(t *testing.T) {
	t.Parallel()
	m := newMem(t)
	s := openStore(t, m)
	ref := makeSnap(t, s, 1, testHead(1), testBytes(200))
	whole := rawFile(t, s, 1, ref)
	for n := range whole {
		putFile(t, m, s.snapPath(1, ref), whole[:n])
		checkBroken(t, s, ref, "cut")
		if refs, err := s.List(1); len(refs) != 0 || err != nil {
			t.Fatalf("cut to %d: listed %v, %v", n, refs, err)
		}
	}
	for _, tail := range [][]byte{{0}, make([]byte, 1000), whole} {
		putFile(t, m, s.snapPath(1, ref), append(bytes.Clone(whole), tail...))
		checkBroken(t, s, ref, "continued")
	}
	putFile(t, m, s.snapPath(1, ref), whole)
	must(t, s.Verify(1, ref))
	wantNoneOpen(t, m)
}

func TestEverySingleBit(t *testing.T) {
	t.Parallel()
	m := newMem(t)
	s := openStore(t, m)
	ref := makeSnap(t, s, 1, testHead(1), testBytes(200))
	file := s.snapPath(1, ref)
	for off := range ref.Size {
		for bit := range uint(8) {
			must(t, m.FlipBit(file, off, bit))
			checkBroken(t, s, ref, "flipped")
			must(t, m.FlipBit(file, off, bit))
		}
	}
	must(t, s.Verify(1, ref))
	wantNoneOpen(t, m)
}

// No byte of a chunk that does not check is handed out, and none of a chunk
// that stands in the wrong place, which a CRC over its bytes alone would miss.
func TestChunksAreCheckedBeforeTheyAreRead(t *testing.T) {
	t.Parallel()
	m := newMem(t)
	s := openStore(t, m)
	user := testBytes(3 * maxChunk)
	ref := makeSnap(t, s, 1, testHead(1), user)
	file := s.snapPath(1, ref)
	whole := rawFile(t, s, 1, ref)
	first := headerLen + headFixed + len(testHead(1).State) + crcLen
	const step = chunkHeader + maxChunk

	must(t, m.FlipBit(file, int64(first+step+chunkHeader+maxChunk-1), 0))
	_, got, err := readSnap(s, 1, ref)
	if !isDamage(err) || !bytes.Equal(got, user[:maxChunk]) {
		t.Fatalf("%d bytes handed out, %v", len(got), err)
	}

	swapped := bytes.Clone(whole)
	copy(swapped[first:], whole[first+step:first+2*step])
	copy(swapped[first+step:], whole[first:first+step])
	putFile(t, m, file, swapped)
	_, got, err = readSnap(s, 1, ref)
	if !isDamage(err) || len(got) != 0 {
		t.Fatalf("%d bytes of a chunk in the wrong place, %v", len(got), err)
	}
}

// Who serves a damaged file finds out, wherever the transfer begins, and no byte of the
// chunk goes out.
func TestServedChunksAreChecked(t *testing.T) {
	t.Parallel()
	m := newMem(t)
	s := openStore(t, m)
	ref := makeSnap(t, s, 1, testHead(1), testBytes(3*maxChunk+99))
	whole := rawFile(t, s, 1, ref)
	first := int64(headerLen + headFixed + len(testHead(1).State) + crcLen)
	const step = chunkHeader + maxChunk
	must(t, m.FlipBit(s.snapPath(1, ref), first+2*step+500, 4))
	for _, off := range []int64{0, first, first + step, first + step + 1, first + 2*step, first + 2*step + 600} {
		r, err := s.Raw(1, ref, off)
		must(t, err)
		got, err := io.ReadAll(r)
		if want := whole[off:max(off, first+2*step)]; !isDamage(err) || !bytes.Equal(got, want) {
			t.Errorf("from %d: %d bytes, want %d; %v", off, len(got), len(want), err)
		}
		must(t, r.Close())
	}
	r, err := s.Raw(1, ref, first+3*step) // behind the damage
	must(t, err)
	got, err := io.ReadAll(r)
	must(t, err)
	if !bytes.Equal(got, whole[first+3*step:]) {
		t.Errorf("%d bytes behind the damage", len(got))
	}
	must(t, r.Close())
}

// Lengths that lie, with CRCs that are right, must not become allocations. Not
// parallel: it counts what the process allocates.
func TestLyingLengths(t *testing.T) {
	le := binary.LittleEndian
	file := func(change func(b []byte)) []byte {
		b, _ := appendHead(nil, Head{})
		b = append(b, make([]byte, 300)...)
		b = appendTrailer(b, trailer{size: int64(len(b) + trailerLen)})
		change(b)
		return b
	}
	cases := map[string][]byte{
		"head": file(func(b []byte) {
			le.PutUint32(b[12:], headFixed+MaxState)
			le.PutUint32(b[16:], checksum(0, b[:16]))
		}),
		"head beyond bounds": file(func(b []byte) {
			le.PutUint32(b[12:], 0xFFFFFFFF)
			le.PutUint32(b[16:], checksum(0, b[:16]))
		}),
		"head too short": file(func(b []byte) {
			le.PutUint32(b[12:], headFixed-1)
			le.PutUint32(b[16:], checksum(0, b[:16]))
		}),
		"state": file(func(b []byte) {
			le.PutUint32(b[headerLen+68:], 0xFFFFFFFF)
			le.PutUint32(b[headerLen+headFixed:], checksum(le.Uint32(b[16:]), b[headerLen:headerLen+headFixed]))
		}),
		"chunk":      file(func(b []byte) { le.PutUint32(b[headerLen+headFixed+crcLen:], 0xFFFFFFFF) }),
		"zero chunk": file(func([]byte) {}),
		"version 0": file(func(b []byte) {
			le.PutUint16(b[8:], 0)
			le.PutUint32(b[16:], checksum(0, b[:16]))
		}),
	}
	for name, b := range cases {
		t.Run(name, func(t *testing.T) {
			m := newMem(t)
			s := openStore(t, m)
			ref := Ref{Size: int64(len(b))}
			putFile(t, m, s.snapPath(1, ref), b)
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			for range 10 {
				if err := s.Verify(1, ref); !isDamage(err) {
					t.Fatal(err)
				}
			}
			runtime.ReadMemStats(&after)
			if got := (after.TotalAlloc - before.TotalAlloc) / 10; got > 1<<20 {
				t.Errorf("%d bytes allocated for a file of %d", got, len(b))
			}
		})
	}
}

// A trailer whose CRC is right and that does not fit the rest: only the checks
// at the end see it.
func TestLyingTrailer(t *testing.T) {
	t.Parallel()
	m := newMem(t)
	s := openStore(t, m)
	ref := makeSnap(t, s, 1, testHead(1), []byte("user"))
	whole := rawFile(t, s, 1, ref)
	body := whole[:len(whole)-trailerLen]
	right := trailer{chunks: 1, userBytes: 4, size: ref.Size, sum: ref.Checksum}
	if !bytes.Equal(appendTrailer(bytes.Clone(body), right), whole) {
		t.Fatal("the trailer is not what this test takes it for")
	}
	chunks, user, huge, sum := right, right, right, right
	chunks.chunks, user.userBytes, huge.userBytes = 2, 5, 1<<62
	sum.sum[0]++
	for _, wrong := range []trailer{chunks, user, huge, sum} {
		ref.Checksum = wrong.sum
		putFile(t, m, s.snapPath(1, ref), appendTrailer(bytes.Clone(body), wrong))
		checkBroken(t, s, ref, "lying trailer")
	}
	// Who allocates what UserSize says must not be made to allocate more than the file.
	ref.Checksum = huge.sum
	putFile(t, m, s.snapPath(1, ref), appendTrailer(bytes.Clone(body), huge))
	var damage *DamageError
	if r, err := s.Open(1, ref); !errors.As(err, &damage) {
		t.Fatalf("opened with %d bytes: %v", r.UserSize(), err)
	}
}

// Damage that leaves a chunk's CRC as it is does not pass the checksum of the whole.
func TestDamageThatPassesTheCRC(t *testing.T) {
	t.Parallel()
	m := newMem(t)
	s := openStore(t, m)
	user := testBytes(2*maxChunk + 99)
	ref := makeSnap(t, s, 1, testHead(1), user)
	whole := rawFile(t, s, 1, ref)
	first := headerLen + headFixed + len(testHead(1).State) + crcLen + chunkHeader
	for chunk := range 3 {
		damaged := bytes.Clone(whole)
		at := damaged[first+chunk*(chunkHeader+maxChunk):]
		// To add the CRC's own polynomial, with its 33 bits, changes no remainder.
		binary.LittleEndian.PutUint64(at, binary.LittleEndian.Uint64(at)^(crc32.Castagnoli<<1|1))
		putFile(t, m, s.snapPath(1, ref), damaged)
		if _, got, err := readSnap(s, 1, ref); !isDamage(err) || len(got) != len(user) {
			t.Errorf("chunk %d: %d of %d bytes passed their CRCs, and then: %v", chunk, len(got), len(user), err)
		}
	}
}

// An unreadable sector is an I/O error, with its cause, and not damage: the file
// may be whole.
func TestReadError(t *testing.T) {
	t.Parallel()
	m := newMem(t)
	s := openStore(t, m)
	ref := makeSnap(t, s, 1, testHead(1), testBytes(2*maxChunk))
	boom := errors.New("EIO")
	for _, from := range []int64{0, 50, 1000, ref.Size - trailerLen} {
		m.SetFault(func(op memfs.Op, _ string, off, _ int64) error {
			if op == memfs.OpRead && off >= from {
				return boom
			}
			return nil
		})
		if err := s.Verify(1, ref); !errors.Is(err, boom) || isDamage(err) {
			t.Fatalf("from %d: %v", from, err)
		}
	}
	if _, err := s.List(1); !errors.Is(err, boom) {
		t.Fatalf("List: %v", err)
	}
	wantNoneOpen(t, m)
}
