//go:build system

package table

import (
	"context"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/copycat-replication/copycat"
)

const (
	// A writer waits so long between writes. Dense writes meet even a short gap, and sparse ones keep long events cheap.
	denseWrites, sparseWrites = 20 * time.Millisecond, 200 * time.Millisecond
	readInterval              = 300 * time.Millisecond
	// pause is longer than a write during a leadership transfer, and shorter than one during an election timeout.
	pause = 750 * time.Millisecond
	// aftermath is how long the measurement goes on after an event.
	aftermath = 3 * time.Second
)

// process is one run of a node. Its counters start at zero, and stay readable after its end.
type process struct {
	copycat.CopyCat
	site string
}

// meter holds a scene's measurement, from begin to finish.
type meter struct {
	processes     []process // first each machine's original process, by its number
	stopWriter    func() []time.Duration
	writeInterval time.Duration
	bytesBefore   int
	termBefore    uint64
	cost          Cost
}

// begin starts the measurement, and the writer in site b.
func (s *scene) begin() {
	node := s.programIn("b")
	warmUp := s.keepWriting(node)
	time.Sleep(time.Second)
	warmUp()
	s.bytesBefore, s.termBefore = s.wanBytes(), s.status(node).Term
	s.stopWriter = s.keepWriting(node)
	time.Sleep(rand.N(500 * time.Millisecond)) // otherwise every run would meet the same phase of writes and heartbeats
}

func (s *scene) finish() Cost {
	time.Sleep(aftermath)
	writes := s.stopWriter()
	s.cost.LongestWrite = slices.Max(writes)
	if s.cost.SettledRead > 0 {
		s.cost.SettledWrite = recentMedian(writes)
	}
	for _, took := range writes {
		if took > pause {
			s.cost.Pauses++
		}
	}
	s.cost.WANBytes = s.wanBytes() - s.bytesBefore
	s.cost.Elections = int(s.status(s.programIn("b")).Term - s.termBefore)
	return s.cost
}

// recentMedian returns the median of the last five calls.
func recentMedian(times []time.Duration) time.Duration {
	return slices.Sorted(slices.Values(times[len(times)-5:]))[2]
}

// catchUp starts the nodes that are down, and measures the time until the reader's copy is current.
func (s *scene) catchUp(reader int, down ...int) {
	s.t.Helper()
	s.start(down...)
	began := time.Now()
	s.read(reader)
	s.cost.UntilCurrent = max(s.cost.UntilCurrent, time.Since(began))
}

// keepWriting writes on a node until stop, which waits for the write in flight and returns the time of each.
func (s *scene) keepWriting(node int) (stop func() []time.Duration) {
	m := s.open(node)
	return s.keepCalling(s.writeInterval, func(ctx context.Context) error {
		_, err := m.Put(ctx, "writer", []byte{1})
		return err
	})
}

// keepReading is keepWriting for linearizable reads.
func (s *scene) keepReading(node int) (stop func() []time.Duration) {
	m := s.open(node)
	return s.keepCalling(readInterval, func(ctx context.Context) error {
		_, err := m.Get(ctx, "writer")
		return err
	})
}

func (s *scene) keepCalling(interval time.Duration, call func(context.Context) error) (stop func() []time.Duration) {
	running, cancel := context.WithCancel(s.t.Context())
	ended := make(chan error, 1)
	var times []time.Duration
	timedCall := func() error {
		ctx, cancel := context.WithTimeout(s.t.Context(), patience)
		defer cancel()
		began := time.Now()
		err := call(ctx)
		times = append(times, time.Since(began))
		return err
	}
	go func() {
		var err error
		for ; err == nil && running.Err() == nil; time.Sleep(interval) {
			err = timedCall()
		}
		ended <- err
	}()
	return func() []time.Duration {
		cancel()
		s.check(<-ended)
		return times
	}
}

// wanBytes adds up what all processes have sent to other sites.
func (s *scene) wanBytes() (sum int) {
	for _, p := range s.processes {
		var metrics strings.Builder
		s.check(p.WriteMetrics(&metrics))
		found := false
		for line := range strings.Lines(metrics.String()) {
			series, value, _ := strings.Cut(strings.TrimSpace(line), " ")
			if strings.HasPrefix(series, "copycat_dc_sent_bytes_total{") && !strings.Contains(series, `peer_dc="`+p.site+`"`) {
				sent, err := strconv.ParseFloat(value, 64)
				s.check(err)
				sum, found = sum+int(sent), true
			}
		}
		if !found {
			s.t.Fatalf("a node in site %s has no metric of the bytes that it has sent to other sites", p.site)
		}
	}
	return sum
}
