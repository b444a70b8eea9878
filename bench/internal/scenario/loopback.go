package scenario

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/compare"
	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/measure"
	"github.com/copycat-replication/copycat/bench/internal/remote"
	"github.com/copycat-replication/copycat/bench/internal/report"
)

// loopback is a command that measures a cluster of processes over loopback.
type loopback struct {
	command   string
	load      func(ctx context.Context, plan load.Plan, c *processes, leader *process) (*report.Result, error)
	system    system
	setup     compare.Setup
	plan      load.Plan
	runs      int
	dir, json string
}

// run checks the options, measures, and returns the exit code.
func (o *loopback) run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	stderr = &lockedWriter{w: stderr}
	err := o.plan.Validate()
	if o.runs < 1 {
		err = errors.Join(err, fmt.Errorf("runs: %d, need 1 or more", o.runs))
	}
	if err != nil {
		_, _ = fmt.Fprintln(stderr, err)
		return 2
	}
	if err := o.measure(ctx, args, stdout, stderr); err != nil {
		_, _ = fmt.Fprintln(stderr, err)
		return 1
	}
	return 0
}

func (o *loopback) measure(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	var results []report.Result
	var failed []error
	for run := 1; run <= o.runs; run++ {
		_, _ = fmt.Fprintf(stderr, "run %d of %d\n", run, o.runs)
		r, err := o.once(ctx, stderr)
		if err != nil {
			return fmt.Errorf("run %d: %w", run, err)
		}
		name(r, o.command, args, run, o.runs)
		results = append(results, *r)
		if err := o.system.check(r); err != nil {
			failed = append(failed, fmt.Errorf("run %d: %w", run, err))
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

// once measures one new cluster.
func (o *loopback) once(ctx context.Context, stderr io.Writer) (_ *report.Result, err error) {
	dir, err := os.MkdirTemp(o.dir, "copycat-cluster-")
	if err != nil {
		return nil, fmt.Errorf("directory for the nodes: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	command, err := o.system.command(ctx, dir, o.setup)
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
	r, err := o.load(ctx, o.plan, c, leader)
	if err != nil {
		return nil, err
	}
	r.Machine, r.Began = machine, began
	return r, nil
}

// launchOnLoopback is launch for nodes with nothing between them.
func (c *processes) launchOnLoopback(ctx context.Context, command []string, plan load.Plan, dir string) (leader *process, err error) {
	nodes, err := remote.OnLoopback(dir, plan)
	if err != nil {
		return nil, err
	}
	start := startHere(command, dir, c.stderr, func(_ int, cmd *exec.Cmd) error { return cmd.Start() })
	return c.launch(ctx, launch{plan: plan, place: remote.Place{Nodes: nodes}, start: start})
}
