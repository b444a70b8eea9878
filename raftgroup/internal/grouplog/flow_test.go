package grouplog

import (
	"testing"
	"time"
)

// TestFlowFillsThePath: a path of some rate and round trip, with a queue in front. Whatever they are, it is
// kept full after some round trips, and the queue short.
func TestFlowFillsThePath(t *testing.T) {
	t.Parallel()
	const batch, ms = 192 << 10, time.Millisecond
	for _, path := range []struct {
		rate time.Duration // bytes a second
		rtt  time.Duration
	}{{1e6, ms}, {8e6, 50 * ms}, {60e6, 100 * ms}, {60e6, 600 * ms}, {1e9, ms}} {
		var f flow
		var arrivals []time.Time
		var longest time.Duration
		horizon, free, carried := path.rtt+250*ms, t0, 0
		from := t0.Add(20 * path.rtt)
		until := from.Add(10 * time.Second)
		for now := t0; now.Before(until); {
			for !f.isFull(now, horizon) {
				f.flight += batch
				if free.Before(now) {
					free = now
				}
				free = free.Add(batch * time.Second / path.rate)
				arrivals = append(arrivals, free.Add(path.rtt))
				longest = max(longest, free.Add(path.rtt).Sub(now))
			}
			now, arrivals = arrivals[0], arrivals[1:]
			f.flight -= batch
			f.credit(batch, now, horizon)
			if now.After(from) {
				carried += batch
			}
		}
		most := horizon + (minFlight+2*batch)*time.Second/path.rate
		if carried < int(path.rate)*95/10 || longest > most {
			t.Errorf("%d bytes a second, %s: carried %d in ten seconds; a batch took %s, want %s at most", int64(path.rate), path.rtt, carried, longest, most)
		}
	}
}
