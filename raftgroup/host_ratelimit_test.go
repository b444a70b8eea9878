package raftgroup

import (
	"testing"
	"time"
)

// TestTokens: a burst at once, then so many a second, and never more after a pause.
func TestTokens(t *testing.T) {
	t.Parallel()
	b := newPlacementLimiter()
	now := time.Unix(1000, 0)
	take := func() (n int) {
		for b.AllowN(now, 1) {
			n++
		}
		return n
	}
	if got := take(); got != placementBurst {
		t.Fatalf("%d at once, want %d", got, placementBurst)
	}
	now = now.Add(time.Second)
	if got := take(); got != placementRefill {
		t.Fatalf("%d after a second, want %d", got, placementRefill)
	}
	now = now.Add(-time.Hour) // a group's step may be behind another's
	if got := take(); got != 0 {
		t.Fatalf("%d by a clock that is behind", got)
	}
	now = now.Add(3 * time.Hour)
	if got := take(); got != placementBurst {
		t.Fatalf("%d after a pause, want %d", got, placementBurst)
	}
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
