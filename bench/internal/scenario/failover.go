package scenario

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/compare"
	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/measure"
	"github.com/copycat-replication/copycat/bench/internal/remote"
	"github.com/copycat-replication/copycat/bench/internal/report"
)

const failoverUsage = `bench failover measures how long commits stop when the process of the leader is
killed (SIGKILL): three nodes, one process each, over loopback, with default
settings. A proposer on another node goes on all the time; the result is the
longest time in which it had nothing applied. Beside the peers, in rounds:
bench compare -scenario failover.
`

const opsUsage = "`number` of proposals in a second at each proposer, as long as -outstanding has room; 0: as many as it has room for"

type failoverOptions struct {
	system    system
	plan      load.Plan
	runs      int
	dir, json string
}

// RunFailover is the command "bench failover".
func RunFailover(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	stderr = &lockedWriter{w: stderr}
	o := failoverOptions{plan: load.Plan{Nodes: 3, Structures: 1, Proposers: load.AtFollower}}
	f := flag.NewFlagSet("bench failover", flag.ContinueOnError)
	o.system.addFlags(f)
	f.IntVar(&o.runs, "runs", 5, "`number` of runs, each on new nodes")
	f.IntVar(&o.plan.Payload, "payload", 128, "`bytes` of a proposal")
	f.IntVar(&o.plan.Outstanding, "outstanding", 16, "`number` of proposals under way")
	f.Float64Var(&o.plan.Rate, "ops", 0, opsUsage)
	f.Float64Var(&o.plan.Seconds, "seconds", 9, "`length` of the window; the leader is killed after a third")
	f.Float64Var(&o.plan.Warmup, "warmup", 1, "`seconds` of load before it")
	f.StringVar(&o.dir, "dir", os.TempDir(), "`directory` for the nodes' files")
	f.StringVar(&o.json, "json", "", "append results to this `file`, one JSON object a line")
	if code, done := cli.Flags(f, failoverUsage, args, stderr); done {
		return code
	}
	err := o.plan.Validate()
	if o.runs < 1 {
		err = errors.Join(err, fmt.Errorf("runs: %d, need 1 or more", o.runs))
	}
	if err != nil {
		fmt.Fprintln(stderr, err)
		return 2
	}
	if err := o.measure(ctx, args, stdout, stderr); err != nil {
		fmt.Fprintln(stderr, err)
		return 1
	}
	return 0
}

func (o *failoverOptions) measure(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	var results []report.Result
	var failed []error
	for run := 1; run <= o.runs; run++ {
		fmt.Fprintf(stderr, "run %d of %d\n", run, o.runs)
		r, err := o.once(ctx, stderr)
		if err != nil {
			return fmt.Errorf("run %d: %w", run, err)
		}
		r.Measure = "failover"
		name(r, "bench failover", args, run, o.runs)
		results = append(results, *r)
		if r.Errors.Any() {
			failed = append(failed, fmt.Errorf("run %d: %w", run, errBadRun))
		}
		if err := report.Append(o.json, r); err != nil {
			return err
		}
	}
	failed = append(failed, report.Table(stdout, results))
	return errors.Join(failed...)
}

// name says what a result of a node's own process is of.
func name(r *report.Result, command string, args []string, run, runs int) {
	r.Format, r.Run, r.Runs = report.Format, run, runs
	r.Command = strings.Join(append([]string{command}, compare.Telling(args)...), " ")
}

// once kills one leader.
func (o *failoverOptions) once(ctx context.Context, stderr io.Writer) (_ *report.Result, err error) {
	dir, err := os.MkdirTemp(o.dir, "copycat-failover-")
	if err != nil {
		return nil, fmt.Errorf("directory for the nodes: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	command, err := o.system.command(ctx, dir)
	if err != nil {
		return nil, err
	}
	machine, err := measure.ReadMachine(dir)
	if err != nil {
		return nil, err
	}
	ctx, cancel := limit(ctx, o.plan)
	defer cancel()
	began := time.Now().UTC()
	c := &processes{stderr: stderr}
	defer c.close()
	leader, err := c.launchOnLoopback(ctx, command, o.plan, dir)
	if err != nil {
		return nil, err
	}
	proposer := c.nodes[0]
	if proposer == leader {
		proposer = c.nodes[1]
	}
	if _, err := proposer.ask(&remote.Request{Do: remote.DoLoad}); err != nil {
		return nil, err
	}
	if err := cli.Pause(ctx, o.plan.Warmup+o.plan.Seconds/3); err != nil {
		return nil, fmt.Errorf("load before the kill: %w", err)
	}
	if err := leader.leads(); err != nil {
		return nil, err
	}
	if err := leader.kill(); err != nil {
		return nil, err
	}
	a, err := c.without(func(n *process) bool { return n == leader }).finish(ctx, proposer)
	if err != nil {
		return nil, err
	}
	a.Result.Machine, a.Result.Began = machine, began
	return &a.Result, nil
}

// launchOnLoopback is launch for nodes with nothing between them.
func (c *processes) launchOnLoopback(ctx context.Context, command []string, plan load.Plan, dir string) (leader *process, err error) {
	nodes, err := remote.OnLoopback(dir, plan.Nodes)
	if err != nil {
		return nil, err
	}
	return c.launch(ctx, launch{command: command, plan: plan, dir: dir, nodes: nodes, start: func(_ int, cmd *exec.Cmd) error { return cmd.Start() }})
}
