package wan

import (
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

const (
	// lateness is what counts as a packet that came late: an error that shows in a
	// measured latency.
	lateness = time.Millisecond
	// maxLateness is the most that percentiles tell.
	maxLateness = 10 * time.Second
)

// punctuality counts how long after their time things were delivered. It is not safe for concurrent use.
type punctuality struct {
	all     *hdrhistogram.Histogram // nanoseconds
	worst   time.Duration
	overdue uint64
}

func newPunctuality() punctuality {
	return punctuality{all: hdrhistogram.New(1000, int64(maxLateness), 2)}
}

func (p *punctuality) note(late time.Duration) {
	_ = p.all.RecordValue(int64(min(max(late, 0), maxLateness))) // in range, so it cannot fail
	p.worst = max(p.worst, late)
	if late > lateness {
		p.overdue++
	}
}

func (p *punctuality) report(to *Report) {
	to.LateP50, to.LateP99 = time.Duration(p.all.ValueAtQuantile(50)), time.Duration(p.all.ValueAtQuantile(99))
	to.LateMax, to.Late, to.Delivered = p.worst, p.overdue, uint64(p.all.TotalCount())
}
