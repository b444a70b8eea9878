package load

import (
	"fmt"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Outcome is what a run brought. All counts but Failed, Broken, Warnings,
// Unfinished and Skipped are of the window of measuring.
type Outcome struct {
	Ops       uint64
	Imported  uint64                  // changes of Plan.ImportPayload
	Offered   float64                 // proposals that were due in a second, with Plan.Overload
	PerSecond []uint64                // operations in each second
	Latency   *hdrhistogram.Histogram // in nanoseconds
	Slowest   time.Duration           // exact, where the histogram is not
	First     time.Duration           // from New until the first own proposal was applied somewhere; after Continue, everywhere
	Silence   time.Duration           // the longest time that some proposer had nothing applied

	Failed     uint64 // proposals that the system gave up
	Broken     uint64 // commits that were missing, repeated or out of order at some node
	Warnings   uint64 // other complaints of the system
	Unfinished uint64 // proposals that never came back
	Skipped    uint64 // commits that subscribers which lagged got as a part of a snapshot
	FirstError error
}

// Errors is the number of things that must not happen.
func (o *Outcome) Errors() uint64 { return o.Failed + o.Broken + o.Unfinished }

// Outcome adds up the consumers. Call it after the system was closed: they
// have no locks.
func (l *Load) Outcome() Outcome {
	l.proposing.Wait()
	o := Outcome{Offered: l.offered(), Warnings: l.warnings.Load(), Unfinished: l.left, Broken: l.behind, Latency: newHistogram()}
	for _, shared := range l.latencies {
		o.Latency.Merge(shared.hist)
	}
	var resumed int64
	for _, c := range l.consumers {
		o.Skipped, resumed = o.Skipped+c.Skipped(), max(resumed, c.resumed)
		o.Failed += c.failed.Load()
		o.Broken += c.broken
		if may := l.Lost(c.structure) + l.lostElsewhere; c.missing > may {
			o.Broken += c.missing - may
			l.note(fmt.Errorf("%w: structure %d at seat %d missed %d numbers, and %d proposals failed or did not come back", errOrder, c.structure, c.seat, c.missing, may))
		}
		if c.own.Load() == nil {
			continue
		}
		if l.plan.isImport(c.structure) {
			o.Imported += c.applied
			continue
		}
		o.Ops += c.applied
		if first := time.Duration(c.began); first > 0 && (o.First == 0 || first < o.First) {
			o.First = first
		}
		o.Silence = max(o.Silence, c.silence())
		o.Slowest = max(o.Slowest, time.Duration(c.slowest))
		if o.PerSecond == nil {
			o.PerSecond = make([]uint64, len(c.slices))
		}
		for i, n := range c.slices {
			o.PerSecond[i] += n
		}
	}
	o.First = max(o.First, time.Duration(resumed))
	if taken := float64(o.Ops) / l.plan.Seconds; l.plan.Overload > 1 && taken > 0.99*o.Offered {
		o.Warnings++
		l.note(fmt.Errorf("no overload: all %.0f proposals a second were taken, since the warm-up was slower", o.Offered))
	}
	if err := l.first.Load(); err != nil {
		o.FirstError = *err
	}
	return o
}

// LostElsewhere says how many proposals are Lost in other processes: so many numbers may be missing here.
// To be called before Outcome.
func (l *Load) LostElsewhere(n uint64) { l.lostElsewhere = n }

// Lost is how many proposals of a structure failed or did not come back, on all nodes of this process.
func (l *Load) Lost(structure int) (n uint64) {
	for seat := range l.plan.Subscribed() {
		c := l.Consumer(seat, structure)
		n += c.failed.Load()
		if own := c.own.Load(); own != nil {
			n += own.outstanding()
		}
	}
	return n
}
