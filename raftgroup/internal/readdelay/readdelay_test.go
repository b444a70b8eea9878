package readdelay

import (
	"math/rand/v2"
	"testing"
	"time"
)

var start = time.Unix(1000, 0)

// The gate's clock is fast by 1/12 and the reader's slow by 1/12. The reader hears of no change of the delay
// after its result's index.
func TestNoResultOutlastsTheNextEntry(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 2))
	pick := func() time.Duration { return []time.Duration{0, 10, 250, 2000}[rng.IntN(4)] * time.Millisecond }
	served := 0
	for range 500 {
		writer, reader, delay := NewGate(), NewGate(), pick()
		writer.Set(delay, 5)
		reader.Set(delay, 5)
		reader.Advance(5)
		results := (*Results)(nil).With(Result{Began: start, Received: start, Index: 5})
		applied := uint64(5)
		for elapsed := time.Duration(0); elapsed < 3*time.Second; elapsed += time.Duration(rng.Int64N(int64(delay/50 + 5*time.Millisecond))) {
			fast, slow := start.Add(elapsed*13/12), start.Add(elapsed*11/12)
			writer.Hold(applied+1, fast)
			if applied++; rng.IntN(4) == 0 {
				writer.Set(pick(), applied)
			}
			writer.Advance(applied)
			writer.Release(fast)
			if _, ok := results.Choose(reader, 0, slow); ok {
				if served++; writer.Visible(applied) > 5 || writer.Remaining(6, fast) == 0 {
					t.Fatalf("with a delay of %s, a stale result is valid after %s", delay, elapsed)
				}
			}
		}
	}
	if served == 0 {
		t.Error("no result was ever valid")
	}
}

func TestResultNeedsTheDelayAtItsOwnIndex(t *testing.T) {
	t.Parallel()
	g := NewGate()
	g.Set(time.Second, 5)
	g.Advance(7)
	for index, want := range map[uint64]bool{4: false, 5: true, 7: true, 8: false} {
		if _, ok := (*Results)(nil).With(Result{Began: start, Index: index}).Choose(g, 0, start); ok != want {
			t.Errorf("index %d: usable is %t", index, ok)
		}
	}
}

func TestBusyGateIsBoundedAndPunctual(t *testing.T) {
	t.Parallel()
	const delay, gap = 100 * time.Millisecond, 10 * time.Microsecond
	g := NewGate()
	g.Set(delay, 0)
	for i := uint64(1); i < 50_000; i++ {
		now := start.Add(time.Duration(i) * gap)
		g.Hold(i, now)
		g.Release(now)
		held := time.Duration(i-g.Visible(i)) * gap
		if len(g.marks) > marksPerDelay+2 || held > delay+delay/100 || held < min(delay, time.Duration(i)*gap) {
			t.Fatalf("entry %d: %d marks hold %s of the log", i, len(g.marks), held)
		}
	}
}
