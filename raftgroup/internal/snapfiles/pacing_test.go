package snapfiles

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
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
			h := NewStore(hostenv.New(hostenv.Config{Clock: bubbleClock{}}))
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
// receiver gives up. A write carries what the bandwidth allows in one turn, so that commits wait behind no burst.
func TestTransfersTakeTurns(t *testing.T) {
	t.Parallel()
	const chunk = writePiece + 8
	for _, c := range []struct{ rate, transfers, writes int }{{256 << 10, 64, 18}, {64 << 20, 2, 8}, {512 << 20, 2, 2}, {-1, 2, 2}} {
		synctest.Test(t, func(t *testing.T) {
			h := NewStore(hostenv.New(hostenv.Config{Clock: bubbleClock{}}))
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

// TestPacer: bytes take the time that the rate allows, but for the burst of a tenth of a second.
func TestPacer(t *testing.T) {
	t.Parallel()
	p := newPacer(1 << 20)
	begin := time.Unix(1000, 0)
	now := begin
	for range 10 << 5 { // ten seconds' worth
		now = now.Add(p.reserve(now, 32<<10))
	}
	if took := now.Sub(begin); took < 9800*time.Millisecond || took > 10*time.Second {
		t.Fatalf("10 MiB at 1 MiB/s took %s", took)
	}
	now = now.Add(time.Hour)
	if wait := p.reserve(now, 100<<10); wait != 0 {
		t.Fatalf("waits %s after a pause", wait)
	}
	if wait := p.reserve(now, 1); wait > 20*time.Millisecond {
		t.Fatalf("waits %s behind a tenth of a second's worth", wait)
	}
}

// A reservation above the burst starts at once, and the next one waits for all of it.
func TestPacerAboveBurst(t *testing.T) {
	t.Parallel()
	for _, rate := range []int{1, 1000, 64 << 20} {
		p, now := newPacer(int64(rate)), time.Unix(1000, 0)
		if wait := p.reserve(now, 100*rate); wait != 0 {
			t.Errorf("%d B/s: the first reservation waits %s", rate, wait)
		}
		if wait := p.reserve(now, 1); wait < 99*time.Second || wait > 100*time.Second {
			t.Errorf("%d B/s: waits %s behind 100 seconds' worth", rate, wait)
		}
	}
}
