package raftgroup

import (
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
			h.snapshotWrites.rate = rate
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
