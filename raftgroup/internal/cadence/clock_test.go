package cadence

import (
	"testing"
	"time"
)

func TestTimeoutFactor(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for _, c := range []struct {
		rtt  time.Duration
		want int
	}{{0, 1}, {ms, 1}, {200 * ms, 1}, {201 * ms, 2}, {300 * ms, 2}, {600 * ms, 3}, {900 * ms, 5}, {time.Minute, 5}} {
		if got := TimeoutFactor(c.rtt, time.Second); got != c.want {
			t.Errorf("%v: %d, want %d", c.rtt, got, c.want)
		}
	}
	p := Clock{}
	if n := p.Ticks(3, 0); n != 3 {
		t.Errorf("without a stretch 3 ticks are %d", n)
	}
	p.factor = 3
	total := 0
	for range 10 {
		total += p.Ticks(1, 0)
	}
	if total += p.Ticks(2, 0); total != 4 {
		t.Errorf("12 ticks are %d of raft's, want 4", total)
	}
}
