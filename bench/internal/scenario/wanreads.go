package scenario

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat/bench/internal/remote"
)

const (
	// wanReadDelay is enough for round trips of up to 100 ms.
	wanReadDelay = 250 * time.Millisecond
	// readInterval is the time between two gets of one client.
	readInterval = 10 * time.Millisecond
	// readsPerWrite makes one put a second. The clients take turns.
	readsPerWrite = int(time.Second / readInterval)
	// scheduleTrips is how many round trips a schedule may need to reach a node, in TCP's slow start.
	scheduleTrips = 8
)

// readSchedule returns the calls of one of n clients.
func readSchedule(client, n int, start, length time.Duration) (calls []remote.ScheduledCall) {
	add := func(at time.Duration, op remote.Op, key int, value string) {
		call := remote.Call{Op: op, Key: fmt.Sprint("shared/", key%sharedKeys), Value: value, Timeout: askTimeout}
		calls = append(calls, remote.ScheduledCall{Call: call, At: at})
	}
	for i := range int(length / readInterval) {
		at := start + time.Duration(i)*readInterval
		add(at, remote.OpGet, i, "")
		if write := i / readsPerWrite; i%readsPerWrite == readsPerWrite/4 && write%n == client {
			add(at, remote.OpPut, write/n, fmt.Sprint(write))
		}
	}
	return calls
}

// clockOffset bounds what must be added to a node's clock to get the time since the clients' epoch.
type clockOffset struct{ least, most time.Duration }

// readClock asks the node for its time, which it reads between the request and the answer.
func (c *client) readClock() (clockOffset, error) {
	offset := clockOffset{math.MinInt64, math.MaxInt64}
	for range 3 {
		asked := time.Since(c.epoch)
		a, err := c.node.ask(&remote.Request{Do: remote.DoClock})
		if err != nil {
			return offset, err
		}
		offset = clockOffset{max(offset.least, asked-a.Clock), min(offset.most, time.Since(c.epoch)-a.Clock)}
	}
	return offset, nil
}

// runSchedule has the node make calls, and adds them to the history. The offset is from before them. Since clocks
// drift, it is read again afterwards, and each operation is widened to cover both.
func (c *client) runSchedule(calls []remote.ScheduledCall, before clockOffset) error {
	a, err := c.node.ask(&remote.Request{Do: remote.DoSchedule, Schedule: calls})
	if err != nil {
		return err
	}
	after, err := c.readClock()
	if err != nil {
		return err
	}
	least, most := min(before.least, after.least), max(before.most, after.most)
	for i, reply := range a.Replies {
		if reply.Failure != "" {
			return fmt.Errorf("%s in %s: %s", calls[i].Op, c.node.center, reply.Failure)
		}
		c.history = append(c.history, operation{calls[i].Call, reply.Reply, reply.Began + least, reply.Ended + most})
	}
	return nil
}

// schedule returns the calls of one of n clients, sorted by time.
type schedule func(client, n int, start, length time.Duration) []remote.ScheduledCall

// runSchedules returns each client's operations after the warm-up. The nodes start the calls
// themselves, because the way to the harness takes longer than a local read.
func (r *wanRun) runSchedules(clients []*client, callsOf schedule) (_ [][]operation, err error) {
	offsets, farthest := make([]clockOffset, len(clients)), time.Duration(0)
	for i, c := range clients {
		if offsets[i], err = c.readClock(); err != nil {
			return nil, err
		}
		farthest = max(farthest, offsets[i].most-offsets[i].least)
	}
	start := time.Since(clients[0].epoch) + 100*time.Millisecond + scheduleTrips*farthest // when all nodes have their schedules
	warmup := time.Duration(r.plan.Warmup * float64(time.Second))
	window := max(time.Duration(r.plan.Seconds*float64(time.Second)), time.Duration(len(clients))*time.Second) // a put for each
	measured := make([][]operation, len(clients))
	var running errgroup.Group
	for i, c := range clients {
		running.Go(func() error {
			ownStart := start - (offsets[i].least+offsets[i].most)/2
			calls := callsOf(i, len(clients), ownStart, warmup+window)
			if err := c.runSchedule(calls, offsets[i]); err != nil {
				return err
			}
			measured[i] = c.history[slices.IndexFunc(calls, func(call remote.ScheduledCall) bool { return call.At >= ownStart+warmup }):]
			return nil
		})
	}
	return measured, running.Wait()
}

// fixedRate has all clients get at a fixed rate, while they put in turn.
func (r *wanRun) fixedRate(_ context.Context, clients []*client) error {
	measured, err := r.runSchedules(clients, readSchedule)
	if err != nil {
		return err
	}
	r.addLatencies(remote.OpGet, percentileRow(measured, remote.OpGet, 50))
	r.addLatencies(remote.OpGet, percentileRow(measured, remote.OpGet, 99))
	r.addLatencies(remote.OpPut, percentileRow(measured, remote.OpPut, 50))
	r.addLatencies(remote.OpPut, percentileRow(measured, remote.OpPut, 100))
	return nil
}

// percentileRow is a percentile of the latencies of one kind of call, by nearest rank. Each client must have made one.
func percentileRow(histories [][]operation, op remote.Op, percent float64) siteRow {
	row := siteRow{Figure: fmt.Sprintf("%s, p%.0f", op, percent)}
	for _, history := range histories {
		var took []time.Duration
		for _, o := range history {
			if o.Op == op {
				took = append(took, o.Took)
			}
		}
		slices.Sort(took)
		row.Milliseconds = append(row.Milliseconds, milliseconds(took[int(math.Ceil(float64(len(took))*percent/100))-1]))
	}
	return row
}
