package snapshot

import (
	"errors"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/internal/vfs"
)

// TestReserve: a large file is refused before it takes what the log store keeps in
// reserve, and nothing of it stays; a small one may take half of that.
func TestReserve(t *testing.T) {
	t.Parallel()
	const reserve = 8 << 20
	_, large, raw := source(t, testBytes(3<<20))
	_, small, rawSmall := source(t, testBytes(reserve/8))
	m := newMem(t)
	s, err := OpenStore(Options{FS: m, Dir: dir, Reserve: reserve})
	must(t, err)
	free := func(n int64) { m.SetCapacity(m.Used() + n) }
	refused := func(what string, err error) {
		t.Helper()
		if !errors.Is(err, vfs.ErrNoSpace) {
			t.Fatalf("%s: %v", what, err)
		}
		wantNoneOpen(t, m)
		wantSuffixes(t, s, 2)
	}
	write := func(n int) error {
		w, err := s.Create(2, testHead(1))
		if err != nil {
			return err
		}
		defer w.Abort()
		if _, err := w.Write(testBytes(n)); err != nil {
			return err
		}
		_, err = w.Commit()
		return err
	}

	free(reserve + reserve/4 + large.Size - 1)
	_, err = s.Receive(2, large)
	refused("receive a large one", err)
	free(reserve + reserve/4 + 1<<20)
	refused("write a large one", write(3<<20))
	free(reserve / 2)
	_, err = s.Receive(2, small)
	refused("receive a small one", err)
	refused("write a small one", write(reserve/8))

	// With room it is received. When others take the room meanwhile it stops short of
	// the reserve, and what has come goes.
	free(reserve + reserve/4 + large.Size + memfs.PageSize)
	rc, err := s.Receive(2, large)
	must(t, err)
	_, err = rc.Write(raw[:1<<20])
	must(t, err)
	free(reserve)
	_, err = rc.Write(raw[1<<20 : 2<<20]) // is not looked at
	must(t, err)
	if _, err := rc.Write(raw[2<<20:]); !errors.Is(err, vfs.ErrNoSpace) || rc.Offset() != 2<<20 {
		t.Fatal(rc.Offset(), err)
	}
	must(t, rc.Close())
	wantSuffixes(t, s, 2)
	_, err = s.Receive(2, large)
	refused("receive it again", err)

	free(reserve/2 + small.Size + 2*memfs.PageSize)
	rc, err = s.Receive(2, small)
	must(t, err)
	_, err = rc.Write(rawSmall)
	must(t, err)
	must(t, rc.Commit())
	must(t, s.Verify(2, small))
	must(t, s.Retain(2))
	must(t, write(reserve/8))
}

// What others keep on the disk only to be fast is freed before a file is refused.
func TestRoomIsYielded(t *testing.T) {
	t.Parallel()
	const reserve = 8 << 20
	m := newMem(t)
	kept := int64(2 << 20)
	s, err := OpenStore(Options{FS: m, Dir: dir, Reserve: reserve, Yield: func() bool {
		m.SetCapacity(m.Used() + reserve + reserve/4 + kept)
		return kept > 0
	}})
	must(t, err)
	_, large, _ := source(t, testBytes(3<<20))
	m.SetCapacity(m.Used() + reserve)
	if _, err := s.Receive(2, large); !errors.Is(err, vfs.ErrNoSpace) {
		t.Fatalf("what is yielded is too little: %v", err)
	}
	kept = large.Size + memfs.PageSize
	m.SetCapacity(m.Used() + reserve)
	rc, err := s.Receive(2, large)
	must(t, err)
	must(t, rc.Close())
}

// TestRoomOfWhatIsDamaged: a file goes bad, and the disk has no room for it a second
// time. It is fetched again all the same, in place of what was set aside.
func TestRoomOfWhatIsDamaged(t *testing.T) {
	t.Parallel()
	const reserve = 8 << 20
	m := newMem(t)
	s, err := OpenStore(Options{FS: m, Dir: dir, Reserve: reserve})
	must(t, err)
	for group := range uint64(2) { // also where another process has set one aside
		ref := makeSnap(t, s, group, testHead(1), testBytes(3<<20))
		raw := rawFile(t, s, group, ref)
		m.SetCapacity(m.Used() + reserve + reserve/4 + 2*memfs.PageSize)
		must(t, s.SetAside(group, ref))
		s, err = OpenStore(Options{FS: m, Dir: dir, Reserve: reserve})
		must(t, err)
		rc, err := s.Receive(group, ref)
		must(t, err)
		_, err = rc.Write(raw)
		must(t, err)
		must(t, rc.Commit())
		must(t, s.Verify(group, ref))
		wantSuffixes(t, s, group, ".snap")
		m.SetCapacity(1 << 30)
	}
}
