package scenario

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/remote"
)

const (
	getsPerPut = 5
	// callerKeys keeps the overlapping calls of each key few, because the linearizability check is exponential in them.
	callerKeys = 16
)

var errVotersChanged = errors.New("the voters changed during the calls")

// callerSchedule is the schedule of a server with many requests. Calls start at a fixed rate, so that a slow
// system gets the same load as a fast one. All clients share the keys.
func callerSchedule(client, _ int, start, length time.Duration) (calls []remote.ScheduledCall) {
	for i := range int(length / readInterval) {
		at := start + time.Duration(i)*readInterval
		call := remote.Call{Op: remote.OpGet, Key: fmt.Sprint("shared/", (i+client)%callerKeys), Timeout: askTimeout}
		calls = append(calls, remote.ScheduledCall{Call: call, At: at})
		if i%getsPerPut == client%getsPerPut {
			call.Op, call.Value = remote.OpPut, fmt.Sprint(client, "/", i)
			calls = append(calls, remote.ScheduledCall{Call: call, At: at + readInterval/2})
		}
	}
	return calls
}

// overlapping measures concurrent puts and gets in all data centers at once.
func (r *wanRun) overlapping(_ context.Context, clients []*client) error {
	measured, err := r.runSchedules(clients, callerSchedule)
	if err != nil {
		return err
	}
	nodes, err := r.clientNodes()
	if err != nil {
		return err
	}
	if !slices.EqualFunc(clients, nodes, func(c *client, n *process) bool { return c.node == n }) {
		return errVotersChanged
	}
	for _, op := range []remote.Op{remote.OpPut, remote.OpGet} {
		r.addLatencies(op, percentileRow(measured, op, 50))
		r.addLatencies(op, percentileRow(measured, op, 90))
	}
	return nil
}
