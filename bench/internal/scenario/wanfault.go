package scenario

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/remote"
	"github.com/copycat-replication/copycat/bench/internal/report"
)

// fault is what befalls the leader in the middle of a measurement.
type fault string

const (
	noFault fault = ""
	killed  fault = "killed"  // its process is, with SIGKILL
	cutOff  fault = "cut-off" // its data center is, and comes back
)

const (
	// Seconds of a measurement with a fault. It strikes before the lead has gone to where
	// most proposals come from, which takes ten.
	faultWarmup  = 2
	faultAfter   = 4  // into the window, or after a third of a shorter one
	cutSeconds   = 4  // at least
	faultSeconds = 12 // of the window, at least

	// The shortest election time-out with default settings, and how many of the
	// longest round trips it lasts at least, up to five times as long
	// (raftgroup/internal/cadence/clock.go). With a hair's
	// breadth, since what is measured of a link is a little longer than the link.
	shortElection      = time.Second
	electionRoundTrips = 5
	measuredExcess     = 1.02
	maxStretch         = 5
)

// election is the shortest election time-out over the longest round trip.
func election(longest time.Duration) time.Duration {
	need := time.Duration(electionRoundTrips * measuredExcess * float64(longest))
	return shortElection * min(max(1, (need+shortElection-1)/shortElection), maxStretch)
}

// loadAndBreak puts load on from the first node of each data center but the
// leader's, breaks that, and fills the result: Silence is the longest time that
// one of those proposers had nothing applied; the rest is that of the one with
// the longest.
func (r *wanRun) loadAndBreak(ctx context.Context, leader *process) error {
	var proposers []*process
	for center := range r.bed.layout {
		if center != r.centerOf(leader) {
			proposers = append(proposers, r.firstIn(center))
		}
	}
	if err := r.startLoad(proposers...); err != nil {
		return err
	}
	if err := cli.Pause(ctx, r.plan.Warmup+min(faultAfter, r.plan.Seconds/3)); err != nil {
		return err
	}
	err := leader.leads()
	if err != nil {
		return err
	}
	fmt.Fprintf(r.stderr, "%s is %s\n", leader.name, r.fault)
	live := r.nodes
	if r.fault == killed {
		err, live = leader.kill(), live.without(func(n *process) bool { return n == leader })
	} else {
		err = r.cutOff(ctx, r.centerOf(leader))
	}
	if err != nil {
		return err
	}
	longest, err := live.finish(ctx, proposers...)
	if err != nil {
		return err
	}
	fmt.Fprintf(r.stderr, "%s had nothing applied for %.0f ms\n", longest.proposer.name, longest.Silence)
	if err := r.take(longest); err != nil {
		return err
	}
	w := r.result
	w.Measure, w.Fault = "failover", r.fault
	w.Place, w.Leader = longest.proposer.center, leader.center
	trips := r.bed.layout.roundTrips()
	w.Nearest, w.Election = slices.Min(trips).Microseconds(), float64(election(slices.Max(trips)).Milliseconds())
	w.Limits = &report.Limits{Silence: milliseconds(r.bed.layout.failover(r.centerOf(leader)))}
	return nil
}

// cutOff cuts a data center off for cutSeconds, and then until the others have new
// changes: it is not its return that is to end their wait. Then it waits until it has caught up.
func (r *wanRun) cutOff(ctx context.Context, center int) error {
	inside := r.nodes.without(func(n *process) bool { return r.centerOf(n) != center })
	outside := r.nodes.without(func(n *process) bool { return r.centerOf(n) == center })
	r.bed.net.Partition([]int{center}, []int{(center + 1) % len(r.rtt), (center + 2) % len(r.rtt)})
	if err := cli.Pause(ctx, cutSeconds); err != nil {
		return err
	}
	// What the old leader had on its way has arrived by now, so that more takes a new one.
	reached, err := outside.most(func(s *remote.Status) uint64 { return s.Handed })
	if err != nil {
		return err
	}
	if reached == 0 {
		return errors.New("cut-off: no subscriber has had a change, so that nothing would tell when the others go on")
	}
	if err := outside.await(ctx, "commits without "+centerName(center), func(s *remote.Status) bool { return s.Handed > reached }); err != nil {
		return err
	}
	r.bed.net.Heal()
	healed := time.Now()
	if err := inside.await(ctx, centerName(center)+" to catch up", func(s *remote.Status) bool { return s.Handed > reached }); err != nil {
		return err
	}
	r.result.Back = time.Since(healed).Seconds() * 1e3
	fmt.Fprintf(r.stderr, "%s has caught up %.0f ms after it was back\n", centerName(center), r.result.Back)
	return nil
}

// faultMedians says, for each case with a fault, how long commits stopped in the
// median of its runs, and how many election time-outs that is.
func faultMedians(w io.Writer, results []wanResult) error {
	var order []string
	of := make(map[string][]wanResult)
	for _, r := range results {
		if r.Election == 0 {
			continue
		}
		if _, seen := of[r.Case]; !seen {
			order = append(order, r.Case)
		}
		of[r.Case] = append(of[r.Case], r)
	}
	for _, name := range order {
		runs := of[name]
		silences := make([]float64, len(runs))
		for i := range runs {
			silences[i] = runs[i].Silence
		}
		slices.Sort(silences)
		median, least, most := report.Median(silences), silences[0], silences[len(runs)-1]
		_, err := fmt.Fprintf(w, "%s: without commits for %.0f ms (median of %d; %.0f to %.0f), which is %.2f of CopyCat's shortest election time-out there, %.0f ms\n",
			name, median, len(runs), least, most, median/runs[0].Election, runs[0].Election)
		if err != nil {
			return err
		}
	}
	return nil
}
