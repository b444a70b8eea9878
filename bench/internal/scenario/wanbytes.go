package scenario

import (
	"context"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/remote"
	"github.com/copycat-replication/copycat/bench/internal/report"
)

const (
	// The lines are idle again after settleSeconds with less than settleBytes. That is longer than CopyCat waits
	// before it takes a snapshot of a structure whose writes have paused.
	settleSeconds = 4
	settleBytes   = 1 << 20

	month = 30 * 24 * time.Hour
)

// crossed counts the bytes between data centers since the counters were reset.
func (r *wanRun) crossed() (bytes uint64, _ error) {
	now, err := r.bed.net.Report(0)
	if err != nil {
		return 0, err
	}
	for _, l := range now.Links {
		if l.From != l.To {
			bytes += l.Traffic.Bytes
		}
	}
	return bytes, nil
}

// settle waits until the lines are idle again, and returns what has crossed them by then.
func (r *wanRun) settle(ctx context.Context) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	before, err := r.crossed()
	for err == nil {
		if err := cli.Pause(ctx, settleSeconds); err != nil {
			return 0, fmt.Errorf("wait for idle lines after the load: %w", err)
		}
		var after uint64
		if after, err = r.crossed(); err == nil && after-before < settleBytes {
			return after, nil
		}
		before = after
	}
	return 0, err
}

// overwrite counts the bytes of a load, including the snapshots that follow it.
func (r *wanRun) overwrite(ctx context.Context, writer *process) error {
	if err := r.startLoad(writer); err != nil {
		return err
	}
	load, err := writer.ask(&remote.Request{Do: remote.DoAwait})
	if err != nil {
		return err
	}
	if err := r.nodes.catchUp(ctx, 0); err != nil {
		return err
	}
	bytes, err := r.settle(ctx)
	if err != nil {
		return err
	}
	a, err := r.nodes.finish(ctx, writer)
	if err != nil {
		return err
	}
	written, receivers := float64(load.Sent)*float64(r.plan.Payload), float64(len(r.bed.layout)-1)
	a.Traffic = report.Traffic{Bytes: bytes, PerByte: float64(bytes) / written / receivers}
	r.result.Kind = report.KindTraffic
	if !r.plan.Words {
		r.result.Limits = &report.Limits{PerByte: 1}
	}
	return r.take(a)
}

// idle counts the bytes of nodes that have a structure open, and write nothing.
func (r *wanRun) idle(ctx context.Context) error {
	_, _ = fmt.Fprintf(r.stderr, "idle for %.0f s\n", r.plan.Warmup+r.plan.Seconds)
	if err := cli.Pause(ctx, r.plan.Warmup); err != nil {
		return err
	}
	r.bed.resetCounters()
	began := time.Now()
	if err := cli.Pause(ctx, r.plan.Seconds); err != nil {
		return err
	}
	bytes, err := r.crossed()
	if err != nil {
		return err
	}
	perMonth := float64(bytes) / 1e9 * month.Seconds() / time.Since(began).Seconds()
	a, err := r.nodes.finish(ctx)
	if err != nil {
		return err
	}
	a.System, a.Plan, a.Traffic = r.o.system.name, r.plan, report.Traffic{Bytes: bytes, PerMonth: perMonth}
	r.result.Kind = report.KindUpkeep
	return r.take(a)
}
