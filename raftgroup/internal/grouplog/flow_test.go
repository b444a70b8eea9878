package grouplog

import (
	"testing"
	"time"
)

// TestFlowFillsThePath: a path of some rate and round trip, with a queue in front. Whatever they are, it is
// kept full after some round trips, and the queue short.
func TestFlowFillsThePath(t *testing.T) {
	t.Parallel()
	const small, large, ms = 192 << 10, 8 << 20, time.Millisecond
	for _, path := range []struct {
		rate  time.Duration // bytes a second
		rtt   time.Duration
		batch int64
	}{
		{1e6, ms, small}, {8e6, 50 * ms, small}, {60e6, 100 * ms, small}, {60e6, 600 * ms, small}, {1e9, ms, small},
		{4e6, ms, large}, {60e6, 100 * ms, large},
	} {
		var f flow
		var arrivals []time.Time
		var longest time.Duration
		horizon, free, carried := 2*path.rtt+250*ms, t0, int64(0)
		batch, each := path.batch, time.Duration(path.batch)*time.Second/path.rate
		from := t0.Add(20 * path.rtt)
		until := from.Add(10 * time.Second)
		for now := t0; now.Before(until); {
			for !f.isFull(batch, now, horizon) {
				f.flight += batch
				if free.Before(now) {
					free = now
				}
				free = free.Add(each)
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
		most := horizon + minFlight*time.Second/path.rate + each*3/2
		if carried < int64(path.rate)*95/10 || longest > most {
			t.Errorf("%d bytes a second, %s: carried %d in ten seconds; a batch took %s, want %s at most", int64(path.rate), path.rtt, carried, longest, most)
		}
	}
}

// TestHeldBackProposerProbes: while nothing comes back, one small proposal goes out each second, up to a bound,
// and no large one.
func TestHeldBackProposerProbes(t *testing.T) {
	t.Parallel()
	const maxBytes = 64 << 10
	for size, want := range map[int]int{1 << 10: 30, maxBytes - ProposalOverhead: minFlight / maxBytes, 2 * maxBytes: 0} {
		p := proposerWith(3*minFlight/size, size)
		p.Horizon = time.Second
		var probes int
		for now := t0; now.Sub(t0) <= 30*probeInterval; now = now.Add(probeInterval / 10) {
			for bytes, ok := p.Allowance(now, maxBytes); ok; bytes, ok = p.Allowance(now, maxBytes) {
				if b := sendOne(t, p, bytes, now); now.After(t0) {
					probes += int(b.Count)
				}
			}
		}
		if probes != want {
			t.Errorf("%d proposals of %d bytes were sent after the first ones, want %d", probes, size, want)
		}
	}
}
