//go:build system

package scenario

import (
	"errors"
	"math"
	"testing"

	"github.com/copycat-replication/copycat/bench/internal/remote"
)

// steadyWrites models three sites, of which the first writes changes of one byte. A snapshot is made every 500
// changes, and every second one is shared. The first copy has 900 bytes, and each later one 300.
type steadyWrites struct {
	producer int
	transfer uint64                      // changes that are written during a transfer
	alter    func(at uint64, _ *reading) // may be nil
}

func (w steadyWrites) readingAt(at uint64) reading {
	r := reading{crossed: 2 * at}
	shared := (at - min(at, w.transfer)) / 1000 * 1000
	for node := range 3 {
		p := remote.Progress{Leads: node == 0, Applied: at, Snapshot: shared}
		if node == w.producer {
			p.Snapshot = at / 500 * 500
		} else if shared > 0 {
			r.crossed += 600 + 300*shared/1000
		}
		r.nodes = append(r.nodes, p)
	}
	if w.alter != nil {
		w.alter(at, &r)
	}
	return r
}

func (w steadyWrites) firstCycle() (*cycle, error) {
	h := history{minCycle: 75}
	for at := uint64(0); at < 10_000; at += 10 {
		h.readings = append(h.readings, w.readingAt(at))
		if c, err := h.lastCycle(); c != nil || err != nil {
			return c, err
		}
	}
	return nil, errors.New("no cycle")
}

func TestCycleHasOneSnapshotAndNotTheFirstCopy(t *testing.T) {
	t.Parallel()
	for producer, distant := range []int{2, 2, 1} {
		for _, transfer := range []uint64{0, 200, 850} {
			c, err := steadyWrites{producer: producer, transfer: transfer}.firstCycle()
			if err != nil {
				t.Fatal(err)
			}
			perByte := float64(c.crossed) / float64(c.delivered)
			if math.Abs(perByte-1.3) > 1e-9 || c.distant != distant || c.changes != 1000 || c.log != 900 {
				t.Errorf("producer %d, transfer %d: %.3f bytes per byte in %+v", producer, transfer, perByte, c)
			}
		}
	}
}

func TestCycleCountsCompetingProducersAsOne(t *testing.T) {
	t.Parallel()
	second := func(at uint64, r *reading) {
		if at > 1000 && at%1000 >= 400 {
			r.nodes[1].Snapshot += 5
			r.nodes[2].Snapshot += 5
		}
	}
	if c, err := (steadyWrites{transfer: 200, alter: second}).firstCycle(); err != nil || c.changes != 1000 {
		t.Errorf("got %+v, %v", c, err)
	}
}

func TestCycleRefusesAFollowerThatFellBehind(t *testing.T) {
	t.Parallel()
	for name, w := range map[string]steadyWrites{
		"a transfer outlasts the cycle": {transfer: 1100},
		"changes come within a snapshot": {alter: func(at uint64, r *reading) {
			if at > 1200 {
				r.nodes[1].Skipped = 1
			}
		}},
		"the log lags": {alter: func(at uint64, r *reading) {
			if at > 2200 && at < 2500 {
				r.nodes[1].Applied = 2200
			}
		}},
		"the other site is late for the last snapshot": {producer: 1, alter: func(_ uint64, r *reading) {
			r.nodes[0].Snapshot = min(r.nodes[0].Snapshot, 1000)
		}},
	} {
		if c, err := w.firstCycle(); !errors.Is(err, errFellBehind) {
			t.Errorf("%s: got %+v, %v", name, c, err)
		}
	}
}

func TestCycleRefusesALeaderChange(t *testing.T) {
	t.Parallel()
	for electedAt, want := range map[uint64]error{1500: nil, 2500: errLeaderChanged} {
		elect := func(at uint64, r *reading) { r.nodes[0].Term = min(at/electedAt, 1) }
		if _, err := (steadyWrites{alter: elect}).firstCycle(); !errors.Is(err, want) {
			t.Errorf("an election at %d: got %v, want %v", electedAt, err, want)
		}
	}
}

func TestLargeStatesRunOnlyByName(t *testing.T) {
	t.Parallel()
	for only, want := range map[string]int{"": 0, "state-300mb": 1, "state-channels": 1, "state-1gb": 1} {
		o, large := wanOptions{only: only, system: system{name: ownSystem}}, 0
		for _, c := range o.listed() {
			if c.cost == largeState {
				large++
			}
		}
		if large != want {
			t.Errorf("-case %q runs %d large states, want %d", only, large, want)
		}
	}
}
