package load

import (
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Latencies are recorded in nanoseconds, from half a microsecond to a minute.
const (
	lowestLatency  = 1000
	highestLatency = int64(time.Minute)
	// maxHistograms is how many histograms the lanes share. They count as the system's memory, and
	// one for each of 10,000 lanes would take hundreds of megabytes.
	maxHistograms = 16
)

// latencies is a histogram that several lanes record into.
type latencies struct {
	mu   sync.Mutex
	hist *hdrhistogram.Histogram
}

func newHistogram() *hdrhistogram.Histogram {
	return hdrhistogram.New(lowestLatency, highestLatency, 3)
}

func (l *latencies) record(nanoseconds int64) {
	l.mu.Lock()
	_ = l.hist.RecordValue(min(nanoseconds, highestLatency)) // in range, so it cannot fail
	l.mu.Unlock()
}

// latenciesOf is nextLatencies, except that no figure includes an import's histogram.
func (l *Load) latenciesOf(last *lane) *latencies {
	if l.plan.isImport(last.structure) {
		return &latencies{hist: newHistogram()}
	}
	return l.nextLatencies()
}

// nextLatencies returns the histogram of the lane that was added last.
func (l *Load) nextLatencies() *latencies {
	if len(l.latencies) < maxHistograms {
		l.latencies = append(l.latencies, &latencies{hist: newHistogram()})
	}
	return l.latencies[(len(l.lanes)-1)%maxHistograms]
}
