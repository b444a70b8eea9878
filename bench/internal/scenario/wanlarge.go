package scenario

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/measure"
	"github.com/copycat-replication/copycat/bench/internal/remote"
	"github.com/copycat-replication/copycat/bench/internal/report"
)

// readingSeconds is the pause between two readings of a large state's nodes.
const readingSeconds = 0.2

// overwriteLarge counts the bytes of one cycle of snapshots, and then restarts the distant site while the writes go on.
func (r *wanRun) overwriteLarge(ctx context.Context, writer *process) error {
	if err := r.startLoad(writer); err != nil {
		return err
	}
	c, disks, err := r.awaitCycle(ctx, writer)
	if err != nil {
		return err
	}
	took, err := r.recoverFromKill(ctx, c.distant, slices.Index(r.nodes.nodes, writer))
	if err != nil {
		return err
	}
	if _, err := writer.ask(&remote.Request{Do: remote.DoCutShort}); err != nil {
		return err
	}
	a, err := r.nodes.finish(ctx, writer)
	if err != nil {
		return err
	}
	if a.Errors.Skipped > 0 {
		return fmt.Errorf("%w: after the restart, %d changes came within a snapshot", errFellBehind, a.Errors.Skipped)
	}
	payload := int64(r.plan.Payload)
	a.Result = report.Result{ // the other figures assume the plan's whole window
		System: a.System, Settings: a.Settings, Plan: a.Plan, Errors: a.Errors, Latency: a.Latency,
		Traffic: report.Traffic{Bytes: c.crossed, PerByte: float64(c.crossed) / float64(c.delivered) / float64(payload)},
		Cycle: report.Cycle{
			Written: int64(c.changes) * payload, DistantDisk: disks[c.distant], LargestDisk: slices.Max(disks),
			Replayed: int64(c.log) * payload, Replay: took.replayed.Seconds(), Restart: took.current.Seconds(), RestartCPU: took.cpu.Seconds(),
		},
	}
	r.result.Kind = report.KindLarge
	if !r.plan.Words {
		r.result.Limits = &report.Limits{PerByte: 1}
	}
	return r.take(a)
}

// awaitCycle reads the nodes until a whole cycle has passed. It also returns the peak size of each node's directory.
func (r *wanRun) awaitCycle(ctx context.Context, writer *process) (_ *cycle, disks []int64, _ error) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(r.plan.Seconds*float64(time.Second)))
	defer cancel()
	nodes := r.nodes.nodes
	h := history{writer: slices.Index(nodes, writer), minCycle: uint64(r.plan.State/4) / uint64(r.plan.Payload)}
	disks, snapshots := make([]int64, len(nodes)), make([]uint64, len(nodes))
	for {
		now, err := r.read()
		if err != nil {
			return nil, nil, err
		}
		for i, n := range nodes {
			size, err := measure.DiskUse(n.child.Dir)
			if err != nil {
				return nil, nil, err
			}
			disks[i] = max(disks[i], size)
			if p := now.nodes[i]; p.Snapshot != snapshots[i] {
				snapshots[i] = p.Snapshot
				_, _ = fmt.Fprintf(r.stderr, "%s has a snapshot of %d of its %d changes; %.2f GB have crossed\n", n.name, p.Snapshot, p.Applied, float64(now.crossed)/1e9)
			}
		}
		h.readings = append(h.readings, now)
		if c, err := h.lastCycle(); c != nil || err != nil {
			return c, disks, err
		}
		if err := cli.Pause(ctx, readingSeconds); err != nil {
			return nil, nil, fmt.Errorf("no whole cycle of snapshots in %.0f s; raise -seconds: %w", r.plan.Seconds, err)
		}
	}
}

func (r *wanRun) read() (now reading, err error) {
	for _, n := range r.nodes.nodes {
		a, err := n.ask(&remote.Request{Do: remote.DoProgress})
		if err != nil {
			return now, err
		}
		now.nodes = append(now.nodes, a.Progress)
	}
	now.crossed, err = r.crossed()
	return now, err
}

// recovery is how long a killed node's next process takes, from its start.
type recovery struct {
	replayed time.Duration // until it has what the killed process had
	current  time.Duration // until it has what the writer had a second earlier
	cpu      time.Duration // until it is current
}

// recoverFromKill kills a node, and starts it again. An orderly stop could take a snapshot, and leave no log to replay.
func (r *wanRun) recoverFromKill(ctx context.Context, node, writer int) (took recovery, _ error) {
	c := r.nodes
	before, err := r.read()
	if err != nil {
		return took, err
	}
	if err := c.nodes[node].child.Kill(); err != nil {
		return took, fmt.Errorf("kill %s: %w", c.nodes[node].name, err)
	}
	_ = c.nodes[node].child.Wait() // it reports the signal
	began := time.Now()
	if err := c.startAgain(ctx, node, 0); err != nil {
		return took, err
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	for {
		now, err := r.read()
		if err != nil {
			return took, err
		}
		applied := now.nodes[node].Applied
		if took.replayed == 0 && applied >= before.nodes[node].Applied {
			took.replayed = time.Since(began)
		}
		if took.replayed > 0 && applied+uint64(r.plan.Rate) >= now.nodes[writer].Applied {
			break
		}
		if err := cli.Pause(ctx, look.Seconds()); err != nil {
			return took, fmt.Errorf("%w: %s has not caught up after its restart: %w", errFellBehind, c.nodes[node].name, err)
		}
	}
	took.current = time.Since(began)
	a, err := c.nodes[node].ask(&remote.Request{Do: remote.DoCPUTime})
	if err != nil {
		return took, err
	}
	took.cpu = a.CPUTime
	return took, nil
}
