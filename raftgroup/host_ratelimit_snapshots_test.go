package raftgroup

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// bubbleClock is the clock of a test's bubble.
type bubbleClock struct{}

func (bubbleClock) Now() time.Time { return time.Now() }

// A snapshot is made as fast as that goes while nothing is appended, and at the
// bandwidth of snapshots beside that, and beside an append for which the disk takes its time.
func TestSnapshotWritesArePaced(t *testing.T) {
	t.Parallel()
	for _, log := range []string{"idle", "busy", "stalled"} {
		synctest.Test(t, func(t *testing.T) {
			const rate, size = 16 << 20, 64 << 20
			h := &Host{cfg: Config{Clock: bubbleClock{}}, ctx: t.Context(), tasks: GoTasks{}}
			h.snapshotWrites.pacer = newPacer(rate)
			if log == "stalled" {
				h.snapshotWrites.appends.Add(1)
			}
			began := time.Now()
			for range size / writePiece {
				if log == "busy" {
					h.snapshotWrites.appends.Add(1)
					h.snapshotWrites.answers.Add(1)
				}
				if err := h.paceSnapshotWrite(writePiece); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Millisecond) // it takes that
			}
			took := time.Since(began)
			switch {
			case log != "idle" && (took < 3800*time.Millisecond || took > 4200*time.Millisecond):
				t.Errorf("log %s: 64 MiB at 16 MiB/s took %v", log, took)
			case log == "idle" && took > time.Second:
				t.Errorf("alone it took %v", took)
			}
		})
	}
}

// The bound on the time of a maker leaves it the time that pacing takes.
func TestSnapshotWriteDuration(t *testing.T) {
	t.Parallel()
	var m writePacer
	m.rate = 64 << 20
	if d := m.duration(1 << 30); d != 16*time.Second {
		t.Error(d)
	}
	if m.rate = -1; m.duration(1<<30) != 0 {
		t.Error("without a bound it takes time")
	}
}

// Many transfers of whole chunks share a small bandwidth, and none is silent for so long that its
// receiver gives up. At the usual one a chunk goes out at once.
func TestTransfersTakeTurns(t *testing.T) {
	t.Parallel()
	const chunk = writePiece + 8
	for _, c := range []struct{ rate, transfers, writes int }{{256 << 10, 64, 18}, {64 << 20, 2, 2}, {-1, 2, 2}} {
		synctest.Test(t, func(t *testing.T) {
			h := &Host{cfg: Config{Clock: bubbleClock{}}, ctx: t.Context(), tasks: GoTasks{}}
			h.outbound = newPacer(int64(c.rate))
			var all sync.WaitGroup
			for range c.transfers {
				all.Go(func() {
					to := &timedWriter{last: time.Now()}
					for range 2 {
						if n, err := (&pacedWriter{t.Context(), h, to}).Write(make([]byte, chunk)); n != chunk || err != nil {
							t.Errorf("%+v: %d, %v", c, n, err)
						}
					}
					if to.silence >= fetchStall || to.writes != c.writes || to.bytes != 2*chunk {
						t.Errorf("%+v: %d bytes in %d writes, and none for %v", c, to.bytes, to.writes, to.silence)
					}
				})
			}
			all.Wait()
		})
	}
}

// timedWriter counts what it gets, and knows the longest time in which it got nothing.
type timedWriter struct {
	writes, bytes int
	last          time.Time
	silence       time.Duration
}

func (w *timedWriter) Write(p []byte) (int, error) {
	w.writes, w.bytes = w.writes+1, w.bytes+len(p)
	w.silence, w.last = max(w.silence, time.Since(w.last)), time.Now()
	return len(p), nil
}
