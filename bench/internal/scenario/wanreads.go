package scenario

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/remote"
)

const (
	// wanReadDelay is enough for round trips of up to 100 ms.
	wanReadDelay = 250 * time.Millisecond
	// readInterval is the time between two gets of one client.
	readInterval = 10 * time.Millisecond
	// readsPerWrite makes one put a second. The clients take turns.
	readsPerWrite = int(time.Second / readInterval)
)

// readSchedule returns the calls of one of n clients.
func readSchedule(client, n int, start time.Time, length time.Duration) (calls []remote.ScheduledCall) {
	add := func(at time.Time, op remote.Op, key int, value string) {
		call := remote.Call{Op: op, Key: fmt.Sprint("shared/", key%sharedKeys), Value: value, Timeout: askTimeout}
		calls = append(calls, remote.ScheduledCall{Call: call, At: at})
	}
	for i := range int(length / readInterval) {
		at := start.Add(time.Duration(i) * readInterval)
		add(at, remote.OpGet, i, "")
		if write := i / readsPerWrite; i%readsPerWrite == readsPerWrite/4 && write%n == client {
			add(at, remote.OpPut, write/n, fmt.Sprint(write))
		}
	}
	return calls
}

// fixedRate has all clients get at a fixed rate, while they put in turn. The nodes time the calls
// themselves, because the pipe to the harness takes longer than a local read.
func (r *wanRun) fixedRate(_ context.Context, clients []*client) error {
	start := time.Now().Add(100 * time.Millisecond) // when all nodes have their schedules
	warmup := time.Duration(r.plan.Warmup * float64(time.Second))
	window := max(time.Duration(r.plan.Seconds*float64(time.Second)), time.Duration(len(clients))*time.Second) // a put for each
	callers, schedules := &processes{}, make([][]remote.ScheduledCall, len(clients))
	for i, c := range clients {
		callers.nodes, schedules[i] = append(callers.nodes, c.node), readSchedule(i, len(clients), start, warmup+window)
	}
	answers, err := callers.askAll(func(i int) *remote.Request { return &remote.Request{Do: remote.DoSchedule, Schedule: schedules[i]} })
	if err != nil {
		return err
	}
	measured := make([][]operation, len(clients))
	for i, c := range clients {
		for k, reply := range answers[i].Replies {
			call := schedules[i][k]
			if reply.Failure != "" {
				return fmt.Errorf("%s in %s: %s", call.Op, c.node.center, reply.Failure)
			}
			o := operation{call.Call, reply.Reply, reply.Began.Sub(c.epoch), reply.Ended.Sub(c.epoch)}
			if c.history = append(c.history, o); call.At.Sub(start) >= warmup {
				measured[i] = append(measured[i], o)
			}
		}
	}
	r.result.Sites = []siteRow{
		percentileRow(measured, remote.OpGet, 50), percentileRow(measured, remote.OpGet, 99),
		percentileRow(measured, remote.OpPut, 50), percentileRow(measured, remote.OpPut, 100),
	}
	return nil
}

// percentileRow is a percentile of the latencies of one kind of call, by nearest rank. Each client must have made one.
func percentileRow(histories [][]operation, op remote.Op, percent float64) siteRow {
	row := siteRow{Figure: fmt.Sprintf("%s, p%.0f", op, percent)}
	for _, history := range histories {
		var took []time.Duration
		for _, o := range history {
			if o.Op == op {
				took = append(took, o.ended-o.began)
			}
		}
		slices.Sort(took)
		row.Milliseconds = append(row.Milliseconds, milliseconds(took[int(math.Ceil(float64(len(took))*percent/100))-1]))
	}
	return row
}
