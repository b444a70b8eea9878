package scenario

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/remote"
	"github.com/copycat-replication/copycat/bench/internal/report"
)

const (
	// leastRestart is the least window of one restart, and restartAfter when in it the node stops, in seconds.
	leastRestart = 5
	restartAfter = 0.5
	// anyLost excuses all gaps at a node that stops amid a load, since the writer does not yet know which of its
	// proposals have failed. The node's next process is checked against the final count.
	anyLost = 1 << 32
)

// restartAll restarts each node in order, while the next one writes. A process runs one load in its life, and
// reports it when it stops. So the result of each step comes with the next, and the first node's new process writes last.
func (r *wanRun) restartAll(ctx context.Context) error {
	c := r.nodes
	var sent uint64 // by the node that is restarted next
	var earlier report.Result
	for i := range c.nodes {
		next := (i + 1) % len(c.nodes)
		if err := r.startLoad(c.nodes[next]); err != nil {
			return err
		}
		if err := cli.Pause(ctx, r.plan.Warmup+restartAfter); err != nil {
			return err
		}
		began := time.Now()
		stopped, err := c.restart(ctx, i, next, sent)
		if err != nil {
			return err
		}
		took := time.Since(began).Seconds()
		_, _ = fmt.Fprintf(r.stderr, "%s was restarted in %.1f s\n", c.nodes[i].name, took)
		if restartAfter+took > r.plan.Seconds {
			stopped.Errors.Merge(report.Errors{Warnings: 1, First: "a restart outlasted the writes beside it; raise -seconds"})
		}
		earlier.Silence = max(earlier.Silence, stopped.Silence)
		earlier.Errors.Merge(stopped.Errors)
		if next == 0 {
			break
		}
		written, err := c.nodes[next].ask(&remote.Request{Do: remote.DoAwait})
		if err != nil {
			return err
		}
		sent, c.lost = written.Sent, c.lost+written.Lost
		if err := c.catchUp(ctx, 0); err != nil {
			return err
		}
	}
	a, err := c.finish(ctx, c.nodes[0])
	if err != nil {
		return err
	}
	a.Measure, a.Silence = report.KindFailover, max(a.Silence, earlier.Silence)
	a.Errors.Merge(earlier.Errors)
	r.result.Kind, r.result.Limits = report.KindFailover, &report.Limits{Silence: milliseconds(r.bed.layout.failover(noCenter))}
	return r.take(a)
}

// restart stops a node as an operator would, and starts a new process on its files. It returns the old one's result.
func (c *processes) restart(ctx context.Context, i, successor int, sent uint64) (*report.Result, error) {
	old := c.nodes[i]
	if err := old.stepDown(ctx, successor); err != nil {
		return nil, err
	}
	stopped, err := old.ask(&remote.Request{Do: remote.DoStop, Lost: anyLost})
	if err != nil {
		return nil, err
	}
	if err := errors.Join(old.in.Close(), old.child.Wait()); err != nil {
		return nil, fmt.Errorf("node %s: %w", old.name, err)
	}
	return &stopped.Result, c.startAgain(ctx, i, sent)
}

// startAgain starts a new process on the files of a node whose process has ended, after so many proposals.
func (c *processes) startAgain(ctx context.Context, i int, sent uint64) error {
	fresh, err := c.start(ctx, i)
	if err != nil {
		return err
	}
	c.nodes[i] = fresh
	join := c.joinRequest(i)
	join.Sent = sent
	_, err = fresh.ask(join)
	return err
}

// stepDown transfers leadership, if the node has it and the system leaves that to its operator.
// A transfer that fails shows in the pause that follows.
func (n *process) stepDown(ctx context.Context, successor int) error {
	if n.leads() != nil {
		return nil
	}
	if _, err := n.ask(&remote.Request{Do: remote.DoHandOver, To: successor}); errors.Is(err, load.ErrUnsupported) {
		return nil
	}
	for end := time.Now().Add(handOverTime); n.leads() == nil && time.Now().Before(end); {
		if err := cli.Pause(ctx, look.Seconds()); err != nil {
			return err
		}
	}
	// The successor needs this node's vote, if it is its nearest.
	return cli.Pause(ctx, handOverTime.Seconds()/2)
}
