package wal

import (
	"bytes"
	"errors"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/internal/vfs"
)

const secret = "card-4111-1111."

// secrets is the update that commits entries which are full of the secret.
func secrets(group, from, to uint64, size int) Update {
	list := entries(group, from, to, 1, size)
	for _, e := range list {
		e.Data = bytes.Repeat([]byte(secret), size/len(secret)+1)[:size]
	}
	return Update{Group: group, Entries: list, HardState: hard(1, 1, to)}
}

// secretsIn lists the files under a directory that hold the secret.
func secretsIn(t testing.TB, files vfs.FS, name string) (found []string) {
	t.Helper()
	if names, err := files.List(name); err == nil {
		for _, base := range names {
			found = append(found, secretsIn(t, files, path.Join(name, base))...)
		}
		return found
	}
	f, err := files.Open(name)
	if err != nil {
		return nil // Badger has removed it meanwhile
	}
	size, sizeErr := f.Size()
	content := make([]byte, size)
	n, _ := f.ReadAt(content, 0) // Badger truncates a file before it removes it
	if err := errors.Join(sizeErr, f.Close()); err != nil {
		t.Fatal(err)
	}
	if bytes.Contains(content[:n], []byte(secret)) {
		return []string{name}
	}
	return nil
}

// secretPlaces lists the files and the records of a MemCold that hold the secret.
func (r *rig) secretPlaces() []string {
	r.t.Helper()
	if r.fs == nil {
		return secretsIn(r.t, vfs.OS{}, r.opts.Dir)
	}
	found := secretsIn(r.t, r.fs, r.opts.Dir)
	for _, record := range r.cold.records {
		if bytes.Contains(record, []byte(secret)) {
			return append(found, coldDirectoryName)
		}
	}
	return found
}

func (r *rig) expectSecretIn(suffix string) {
	r.t.Helper()
	if found := r.secretPlaces(); !slices.ContainsFunc(found, func(name string) bool { return strings.HasSuffix(name, suffix) }) {
		r.t.Fatalf("the secret is in %v, and in no %s", found, suffix)
	}
}

func (r *rig) requestErasure(group, through uint64) *Erasure {
	r.t.Helper()
	e, err := r.log.Erase(group, through)
	if err != nil {
		r.t.Fatal(err)
	}
	return e
}

// work does the steps of an erasure, and calls between after each. It returns the erasure's error.
func (r *rig) work(e *Erasure, between func()) error {
	r.t.Helper()
	for range 10000 {
		if done, _, err := e.Poll(); done || err != nil {
			return err
		}
		if _, err := r.log.Reclaim(); err != nil {
			r.t.Fatal(err)
		}
		between()
	}
	return errors.New("the erasure does not end")
}

// expectErasure finishes an erasure, and searches the files.
func (r *rig) expectErasure(e *Erasure) {
	r.t.Helper()
	if err := r.work(e, func() {}); err != nil {
		r.t.Fatal(err)
	}
	if found := r.secretPlaces(); len(found) > 0 {
		r.t.Fatalf("the secret is in %v", found)
	}
}

// scattered is a log whose secret is compacted, and is in the cold store, in segments and in spares.
type scattered struct {
	*rig
	erased, other uint64
}

const (
	lastSecret = 400
	lastKept   = 410 // of the erased group
	lastOther  = 60  // of which half is committed
)

func newScattered(t *testing.T) scattered {
	r := newRig(t, func(o *Options) { o.SegmentSize, o.HotBytes, o.CacheBytes = 16<<10, 128<<10, 1 })
	s := scattered{r, r.group(), r.group()}
	for i := uint64(1); i <= lastSecret; i++ {
		r.must(secrets(s.erased, i, i, 500))
		if n := i - (lastSecret - lastOther); n >= 1 && n <= lastOther {
			r.must(Update{Group: s.other, Entries: entries(s.other, n, n, 1, 300), HardState: hard(1, 1, n/2), Meta: []byte("other")})
		}
		r.reclaimAll()
	}
	r.must(Update{Group: s.erased, Entries: entries(s.erased, lastSecret+1, lastKept, 1, 300), Compact: &Mark{lastSecret, 1}})
	r.log.opts.HotBytes *= 4 // so that freed segments become spares
	for range 2 {
		if _, err := r.log.Reclaim(); err != nil {
			t.Fatal(err)
		}
	}
	for _, place := range []string{coldDirectoryName, ".seg", spareSuffix} {
		r.expectSecretIn(place)
	}
	return s
}

func (s scattered) expectKept(r *rig) {
	r.t.Helper()
	if d, suspects := r.log.Damages(), r.log.Suspects(); len(d)+len(suspects) > 0 {
		r.t.Fatalf("damages %v, suspects %+v", d, suspects)
	}
	r.check(s.erased, lastSecret+1, lastKept, 1, 300)
	r.check(s.other, 1, lastOther, 1, 300)
	if st, err := r.log.State(s.other); err != nil || string(st.Meta) != "other" || st.HardState.GetCommit() != lastOther/2 {
		r.t.Fatalf("state %+v, %v", st, err)
	}
}

// Other groups write between any two steps. Their new segments must not be made of the old files.
func TestEraseLeavesNoCopy(t *testing.T) {
	t.Parallel()
	s := newScattered(t)
	busy, last := s.group(), uint64(0)
	e := s.requestErasure(s.erased, lastSecret)
	if err := s.work(e, func() { s.must(s.appendCommitted(busy, 9<<10)); last++ }); err != nil {
		t.Fatal(err)
	}
	s.expectErasure(e)
	s.expectKept(s.rig)
	s.crash(memfs.LoseAll)
	if found := s.secretPlaces(); len(found) > 0 {
		t.Errorf("after a crash, the secret is in %v", found)
	}
	s.expectKept(s.rig)
	s.check(busy, 1, last, 1, 9<<10)
}

func TestCrashDuringAnErasureLosesNothing(t *testing.T) {
	t.Parallel()
	s := newScattered(t)
	var crashed []*rig
	s.fs.SetFault(func(op memfs.Op, _ string, _, _ int64) error {
		if op != memfs.OpRead && op != memfs.OpFree {
			random := &rig{t: t, fs: s.fs.Crash(uint64(len(crashed))), cold: s.cold.Crash(), opts: s.opts}
			crashed = append(crashed, s.branch(memfs.LoseAll), s.branch(memfs.KeepAll), random)
		}
		return nil
	})
	if err := s.work(s.requestErasure(s.erased, lastSecret), func() {}); err != nil {
		t.Fatal(err)
	}
	s.fs.SetFault(nil)
	for _, r := range crashed {
		r.open()
		s.expectKept(r)
		r.expectErasure(r.requestErasure(s.erased, lastSecret))
		s.expectKept(r)
		if err := r.log.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestErasuresShareTheirWork(t *testing.T) {
	t.Parallel()
	s := newScattered(t)
	s.must(Update{Group: s.other, Compact: &Mark{1, 1}})
	if _, err := s.log.Erase(s.other, 2); !errors.Is(err, ErrInvalid) {
		t.Errorf("an erasure of a live entry: %v", err)
	}
	first, second := s.requestErasure(s.erased, lastSecret), s.requestErasure(s.other, 1)
	live, before := s.log.index.liveSize(1<<30), s.log.Stats()
	s.expectErasure(first)
	s.expectErasure(second)
	after := s.log.Stats()
	if written := int64(after.BytesWritten - before.BytesWritten); written > live+live/4 || after.ColdMoved != before.ColdMoved {
		t.Errorf("%d bytes were written for %d live ones, and %d entries went cold", written, live, after.ColdMoved-before.ColdMoved)
	}
	s.must(Update{Group: s.other, Compact: &Mark{2, 1}})
	if s.requestErasure(s.other, 1) != second || s.requestErasure(s.other, 2) == second {
		t.Error("a request must be new exactly if no earlier one covers its index")
	}
}

func TestEraseRemoved(t *testing.T) {
	t.Parallel()
	if newRig(t).log.EraseRemoved().Pending() {
		t.Error("a new log has something to erase")
	}
	for _, restarts := range []bool{false, true} {
		s := newScattered(t)
		s.must(Update{Group: s.erased, Remove: true})
		if restarts {
			s.reopen()
		}
		s.expectErasure(s.log.EraseRemoved())
		s.check(s.other, 1, lastOther, 1, 300)
		if s.log.EraseRemoved().Pending() {
			t.Error("a second erasure without a removal")
		}
	}
}

func TestErasureReportsAFileThatStays(t *testing.T) {
	t.Parallel()
	for _, suffix := range []string{spareSuffix, ".seg"} {
		s, refused := newScattered(t), errors.New("injected")
		s.fs.SetFault(func(op memfs.Op, name string, _, _ int64) error {
			if op == memfs.OpRemove && strings.HasSuffix(name, suffix) {
				return refused
			}
			return nil
		})
		e := s.requestErasure(s.erased, lastSecret)
		if err := s.work(e, func() {}); !errors.Is(err, refused) {
			t.Fatalf("while no %s can be removed: %v", suffix, err)
		}
		s.fs.SetFault(nil)
		s.expectErasure(e)
	}
}

func TestErasureOnAFullDisk(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		free       int64
		otherBytes int
		want       error
	}{
		"below the reserve":          {testReserve / 2, 3 << 20, nil},
		"only the ballast is left":   {0, 100 << 10, nil},
		"no space for other entries": {0, 3 << 20, ErrDiskFull},
	} {
		r := newBallastRig(t)
		erased, other, last := r.group(), r.group(), uint64(test.otherBytes/(50<<10))
		r.must(secrets(erased, 1, 2, 100), Update{Group: other, Entries: entries(other, 1, last, 1, 50<<10)})
		r.must(Update{Group: erased, Compact: &Mark{2, 1}})
		r.leaveFree(test.free)
		e := r.requestErasure(erased, 2)
		if err := r.work(e, func() {}); !errors.Is(err, test.want) {
			t.Errorf("%s: got %v, want %v", name, err, test.want)
		}
		r.must(Update{Group: other, HardState: hard(2, 1, 0)}) // a vote still fits
		r.fs.SetCapacity(0)
		r.expectErasure(e)
		r.check(other, 1, last, 1, 50<<10)
	}
}

func TestRepeatedErasuresKeepTheSegmentsBounded(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(o *Options) { o.SegmentSize, o.HotBytes = 16<<10, 64<<10 })
	erased, lagging := r.group(), r.group()
	for i := uint64(1); i <= 40; i++ {
		r.must(secrets(erased, i, i, 100), r.appendCommitted(lagging, 8<<10))
		r.must(Update{Group: erased, Compact: &Mark{i, 1}})
		r.expectErasure(r.requestErasure(erased, i))
	}
	if used := r.log.Stats().SegmentBytes; used > 2*r.opts.HotBytes {
		t.Errorf("the segments hold %d bytes", used)
	}
	r.check(lagging, 1, 40, 1, 8<<10)
}

func TestCommitsGoOnDuringAnErasure(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const syncTime = 10 * time.Millisecond
		r := newRig(t, func(o *Options) { o.SegmentSize = 1 << 20 })
		erased, other := r.group(), r.group()
		r.must(secrets(erased, 1, 2, 100))
		r.must(Update{Group: erased, Compact: &Mark{2, 1}})
		for range 200 {
			r.must(r.appendCommitted(other, 20<<10))
		}
		r.fs.SetFault(func(op memfs.Op, _ string, _, _ int64) error {
			if op == memfs.OpSync {
				time.Sleep(syncTime)
			}
			return nil
		})
		r.log.Start()
		e, commits := r.requestErasure(erased, 2), 0
		for ; e.Pending(); commits++ {
			began := time.Now()
			if r.await(r.appendCommitted(other, 20<<10)); time.Since(began) > 4*syncTime {
				t.Fatalf("a commit took %v", time.Since(began))
			}
		}
		if r.expectErasure(e); commits < 20 {
			t.Errorf("only %d commits during the erasure", commits)
		}
	})
}
