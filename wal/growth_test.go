package wal

import (
	"path"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
)

const (
	firstSize = 16 << 10
	fullSize  = 1 << 20
)

func growing(o *Options) { o.FirstSegmentSize, o.SegmentSize = firstSize, fullSize }

// churn writes so many KiB, of which only the last stays live, and returns the sizes of the segments that took them.
func (r *rig) churn(g uint64, kib int, pause time.Duration) (sizes []int64) {
	r.t.Helper()
	var active *segment
	for range kib {
		last, _ := r.log.LastIndex(g) // 0 for a new group
		u := Update{Group: g, Entries: entries(g, last+1, last+1, 1, 1<<10), HardState: hard(1, 1, last+1)}
		if last > 0 {
			u.Compact = &Mark{last, 1}
		}
		r.must(u)
		if s := r.log.writer.active; s != active {
			active, sizes = s, append(sizes, s.size)
		}
		time.Sleep(pause) // virtual
	}
	return sizes
}

func TestSegmentsFollowTheWriteRate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, growing)
		g := r.group()
		if sizes := r.churn(g, 100, time.Minute); slices.Max(sizes) != firstSize {
			t.Errorf("a trickle has segments of %d bytes", sizes)
		}
		r.reopen()
		if sizes, want := r.churn(g, 1500, 0), []int64{firstSize, 8 * firstSize, fullSize, fullSize}; !slices.Equal(sizes, want) {
			t.Errorf("a flood has segments of %d bytes, want %d", sizes, want)
		}
	})
}

func TestSegmentsFollowTheLiveData(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, growing)
		g := r.group()
		for i := uint64(1); i <= 1000; i++ {
			r.must(Update{Group: g, Entries: entries(g, i, i, 1, 1<<10)})
			r.reclaimAll()
			time.Sleep(time.Hour) // virtual
		}
		if s := r.log.Stats(); s.SegmentsMade > 6 {
			t.Errorf("%d segments for 1 MiB", s.SegmentsMade)
		}
		r.crash(memfs.LoseAll)
		r.check(g, 1, 1000, 1, 1<<10)
	})
}

// Every release takes a small segment without room for another header for a truncated one.
func TestFullSmallSegmentIsNotTakenForTruncated(t *testing.T) {
	t.Parallel()
	for size := firstSize - 400; size < firstSize+100; size += batchAlign {
		r := newRig(t, growing)
		g := r.group()
		r.log.index.ceiling = r.log.index.next + 1 // the batch also reserves group numbers, as the largest do
		r.must(Update{Group: g, Entries: entries(g, 1, 1, 1, size)})
		if s := r.log.writer.active; s.end+batchHeaderSize > s.size {
			t.Fatalf("an entry of %d bytes leaves %d bytes", size, s.size-s.end)
		}
		r.crash(memfs.LoseAll)
		r.check(g, 1, 1, 1, size)
	}
}

type fakeSnapshots struct{ atomic.Int64 }

func (s *fakeSnapshots) Size(limit int64) int64 { return min(s.Load(), limit) }

func TestFilesFollowTheData(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const least, most = fullSize/4 + firstSize, fullSize
		snapshots := new(fakeSnapshots)
		r := newRig(t, growing, func(o *Options) { o.BallastBytes, o.Snapshots = most, snapshots })
		g := r.group()
		r.churn(g, 1, 0)
		r.log.Start()
		ballastIs := func(when string, want int64) {
			t.Helper()
			synctest.Wait()
			f, err := r.fs.Open(path.Join(r.opts.Dir, ballastName))
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = f.Close() }()
			if size, err := f.Size(); size != want || err != nil {
				t.Errorf("%s the ballast has %d bytes, want %d: %v", when, size, want, err)
			}
		}
		submit := func(u Update) {
			t.Helper()
			done := make(chan error, 1)
			r.log.Submit([]Update{u}, func(err error) { done <- err })
			if err := <-done; err != nil {
				t.Fatal(err)
			}
		}
		ballastIs("at the start", least)

		snapshots.Store(100 << 10)
		time.Sleep(lookEvery)
		ballastIs("beside a snapshot", least+100<<10)
		snapshots.Store(0)

		for i := uint64(2); i <= 300; i++ {
			submit(Update{Group: g, Entries: entries(g, i, i, 1, 1<<10), HardState: hard(1, 1, i)})
		}
		ballastIs("right after a burst", most)

		submit(Update{Group: g, Compact: &Mark{299, 1}})
		time.Sleep(time.Minute)
		ballastIs("after a purge", least)
		if used := r.fs.Used(); used > least+firstSize+4<<10 {
			t.Errorf("after a purge the files take %d bytes", used)
		}
		before := r.log.Stats().Batches
		if time.Sleep(time.Hour); r.log.Stats().Batches != before {
			t.Error("an idle log writes")
		}
		r.reopen()
		r.check(g, 300, 300, 1, 1<<10)
	})
}

// nodeSizes are the options of a node's log.
func nodeSizes(o *Options) {
	o.FirstSegmentSize = 1 << 20
	o.SegmentSize = defaultSegmentSize
}

// slide appends n entries of a size, keeps only the newest one, and returns the most that the files took.
func (r *rig) slide(g uint64, n, size int) (most int64) {
	r.t.Helper()
	data := make([]byte, size)
	for range n {
		last, _ := r.log.LastIndex(g) // 0 for a new group
		u := Update{Group: g, Entries: entries(g, last+1, last+1, 1, 0), HardState: hard(1, 1, last+1)}
		u.Entries[0].Data = data
		if last > 0 {
			u.Compact = &Mark{last, 1}
		}
		r.must(u)
		r.reclaimAll()
		most = max(most, r.fs.Used())
	}
	return most
}

func TestBusyShortLogTakesSpaceInSteps(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nodeSizes)
		g := r.group()
		if most := r.slide(g, 90, 512<<10); most > 2*stepSize+1<<20 {
			t.Errorf("the files took %d MiB", most>>20)
		}
		if r.log.count.reused.Load() == 0 {
			t.Error("no file was reused")
		}

		r.slide(g, 3, stepSize/3)
		if size := r.log.writer.active.size; size != defaultSegmentSize {
			t.Errorf("large batches have a segment of %d MiB", size>>20)
		}
		r.must(Update{Group: g, Entries: entries(g, 94, 94, 1, 100)})
		r.crash(memfs.LoseAll)
		r.check(g, 94, 94, 1, 100)
	})
}

func TestManyGroupsGetWholeSegments(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, nodeSizes)
		var updates []Update
		for range shortGroups {
			updates = append(updates, Update{Group: r.group(), HardState: hard(1, 1, 0)})
		}
		r.must(updates...)
		r.slide(r.group(), 20, 512<<10)
		if size := r.log.writer.active.size; size != defaultSegmentSize {
			t.Errorf("the segment has %d MiB", size>>20)
		}
	})
}
