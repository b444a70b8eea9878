package wal

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
)

// slowCold takes its time for each write.
type slowCold struct{ ColdStore }

func (c slowCold) Put(records []ColdRecord) error {
	time.Sleep(20 * time.Millisecond) // virtual
	return c.ColdStore.Put(records)
}

// await is must for a log that was started.
func (r *rig) await(u Update) {
	r.t.Helper()
	done := make(chan error, 1)
	r.log.Submit([]Update{u}, func(err error) { done <- err })
	if err := <-done; err != nil {
		r.t.Fatal(err)
	}
}

// TestColdMovesYieldToCommits: while commits go on, entries move to the cold store slowly, and young ones not at all,
// until the segments hold twice what they should; on a disk with little room, at once. Later the rest follows.
func TestColdMovesYieldToCommits(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	const segment, should = 16 << 10, 512 << 10
	for _, c := range []struct {
		name              string
		disk, least, most int64
		age               time.Duration // of the first segments
		movesFrom         int64
	}{
		{"old", 1 << 30, should * 3 / 2, 2*should + 6*segment, youngFor, should},
		{"young", 1 << 30, should * 3 / 2, 2*should + 6*segment, 0, 2 * should},
		{"tight", 3 * should, 0, should, 0, should * 3 / 4},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				disk := memfs.New()
				disk.SetCapacity(c.disk)
				log, err := Open(Options{
					FS: disk, Dir: "/wal", Cold: slowCold{NewMemCold()}, ReserveBytes: 1,
					SegmentSize: segment, HotBytes: should / 4, RoomyBytes: should * 3 / 4,
				})
				if err != nil {
					t.Fatal(err)
				}
				defer log.Close()
				r := &rig{t: t, log: log}
				g := r.group()
				log.Start()
				const last = 2500
				var peak, unmoved int64
				for i := uint64(1); i <= last; i++ {
					r.await(Update{Group: g, Entries: entries(g, i, i, 1, 1000), HardState: hard(1, 1, i)})
					if i == 400 { // nothing is due yet on a roomy disk
						time.Sleep(c.age)
					}
					if st := log.Stats(); st.ColdMoved == 0 {
						unmoved = st.SegmentBytes
					}
					if i == 700 && c.least > 0 && log.Stats().SegmentBytes < should+6*segment {
						t.Error("entries move as fast as they are written")
					}
					peak = max(peak, r.log.Stats().SegmentBytes)
					time.Sleep(10 * time.Millisecond)
				}
				if peak < c.least || peak > c.most {
					t.Errorf("the segments held up to %d KiB, want %d to %d", peak>>10, c.least>>10, c.most>>10)
				}
				if unmoved < c.movesFrom-6*segment || unmoved > c.movesFrom+6*segment {
					t.Errorf("entries moved from %d KiB on, want about %d", unmoved>>10, c.movesFrom>>10)
				}
				time.Sleep(youngFor + 2*spareTime)
				if now := r.log.Stats().SegmentBytes; now > should+segment {
					t.Errorf("without commits they hold %d KiB still", now>>10)
				}
				r.check(g, 1, last, 1, 1000)
			})
		})
	}
}
