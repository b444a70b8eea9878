package readdelay

import (
	"slices"
	"time"
)

// maxResults is more than the renewals that can be valid at once.
const maxResults = 2 * renewals

// Result is the leader's answer to a ReadIndex request.
type Result struct {
	Began, Received time.Time
	Index           uint64
	LogTime         int64
	// Settled counts the subscription's abandoned proposals whose outcome was known at Began.
	Settled uint32
}

// earliest and latest bound the leader's log time at now.
func (r *Result) earliest(now time.Time) int64 {
	return r.LogTime + int64(atLeast(now.Sub(r.Received)))
}
func (r *Result) latest(now time.Time) int64 { return r.LogTime + int64(atMost(now.Sub(r.Began))) }

// Results are a subscription's recent results. They are immutable, so readers share them without a lock.
type Results struct {
	recent []Result
	clock  Result // has the greatest lower bound of log time, which therefore never falls
}

// With returns the results after r has arrived. rs may be nil.
func (rs *Results) With(r Result) *Results {
	if rs == nil {
		return &Results{recent: []Result{r}, clock: r}
	}
	next := &Results{recent: slices.Concat(rs.recent[max(len(rs.recent)+1-maxResults, 0):], []Result{r}), clock: rs.clock}
	if r.LogTime >= rs.clock.earliest(r.Received) {
		next.clock = r
	}
	return next
}

// Point is what a read waits for.
type Point struct {
	Index uint64
	// The leader's log time is between these two.
	Earliest, Latest int64
}

// Choose returns the least index that covers all that is visible anywhere at now, which must not precede
// the read. It returns false if no result is valid, or none has settled all abandoned proposals.
func (rs *Results) Choose(g *Gate, abandoned uint32, now time.Time) (p Point, ok bool) {
	if rs == nil {
		return p, false
	}
	delay, first, last := g.span()
	validity := Validity(delay)
	for i := range rs.recent {
		r := &rs.recent[i]
		if now.Sub(r.Began) >= validity || r.Index < first || r.Index > last || r.Settled != abandoned || validity <= 0 {
			continue
		}
		if !ok {
			p, ok = Point{Index: r.Index, Earliest: rs.clock.earliest(now), Latest: r.latest(now)}, true
		}
		p.Index, p.Latest = min(p.Index, r.Index), min(p.Latest, r.latest(now))
	}
	p.Earliest = min(p.Earliest, p.Latest)
	return p, ok
}

// roundTripMemory is how long a measurement describes the network.
const roundTripMemory = time.Minute

// RoundTrips measures how long ReadIndex requests take. The zero value is ready.
type RoundTrips struct {
	samples [renewals]time.Duration
	count   int
	newest  time.Time
}

// Add records a result.
func (t *RoundTrips) Add(r Result) {
	t.samples[t.count%len(t.samples)], t.newest = r.Received.Sub(r.Began), r.Received
	t.count++
}

// Typical returns the median of the last measurements, or zero if they are too few or too old.
func (t *RoundTrips) Typical(now time.Time) time.Duration {
	n := min(t.count, len(t.samples))
	if n < 3 || now.Sub(t.newest) > roundTripMemory {
		return 0
	}
	sorted := t.samples
	slices.Sort(sorted[:n])
	return sorted[(n-1)/2]
}
