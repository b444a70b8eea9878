package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/compare"
	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/measure"
	"github.com/copycat-replication/copycat/bench/internal/report"
)

const failoverUsage = `bench failover measures how long commits stop when the process of the leader is
killed (SIGKILL): three nodes, one process each, over loopback, with default
settings. A proposer on another node goes on all the time; the result is the
longest time in which it had nothing applied. The same beside the peers, inside
one process, is a scenario of its own: bench compare -scenario failover.
`

// failoverPart is the name of the part of a document that "bench failover -doc" writes.
const failoverPart = "killed"

type failoverOptions struct {
	plan           load.Plan
	runs           int
	dir, json, doc string
}

// runFailover is the command "bench failover".
func runFailover(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	o := failoverOptions{plan: load.Plan{Nodes: 3, Structures: 1, Proposers: load.AtLeader}}
	f := flag.NewFlagSet("bench failover", flag.ContinueOnError)
	f.IntVar(&o.runs, "runs", 5, "`number` of runs, each on new nodes")
	f.IntVar(&o.plan.Payload, "payload", 128, "`bytes` of a proposal")
	f.IntVar(&o.plan.Outstanding, "outstanding", 16, "`number` of proposals under way")
	f.Float64Var(&o.plan.Seconds, "seconds", 9, "`length` of the window; the leader is killed after a third")
	f.Float64Var(&o.plan.Warmup, "warmup", 1, "`seconds` of load before it")
	f.StringVar(&o.dir, "dir", os.TempDir(), "`directory` for the nodes' files")
	f.StringVar(&o.json, "json", "", "append results to this `file`, one JSON object a line")
	f.StringVar(&o.doc, "doc", "", "`file` whose table of killed leaders is to be replaced; empty: none")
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
	if err := report.Places(o.doc, failoverPart); err != nil {
		return err
	}
	var results []report.Result
	var failed []error
	for run := 1; run <= o.runs; run++ {
		fmt.Fprintf(stderr, "run %d of %d\n", run, o.runs)
		r, err := o.once(ctx, stderr)
		if err != nil {
			return fmt.Errorf("run %d: %w", run, err)
		}
		r.Settings, r.Measure = "a process for each node, SIGKILL of the leader's; processor time and memory are of the proposer's alone", "failover"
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
	if o.doc != "" {
		c := failoverComparison(results)
		failed = append(failed, report.Rewrite(o.doc, failoverPart, func(w io.Writer) error { return report.Markdown(w, c) }))
	}
	return errors.Join(failed...)
}

// name says what a result of a node's own process is of.
func name(r *report.Result, command string, args []string, run, runs int) {
	r.CPU, r.CPUKernel, r.CoresOthers = r.CPUUser+r.CPUSystem, 0, 0 // what was read of the machine has the other nodes in it
	r.Format, r.System, r.Run, r.Runs = report.Format, "copycat", run, runs
	r.Command = strings.Join(append([]string{command}, compare.Telling(args)...), " ")
}

// failoverComparison is the runs in the form of documents. Nothing is compared:
// the peers have no process for each node here.
func failoverComparison(results []report.Result) *report.Comparison {
	first := &results[0]
	c := report.Comparison{
		Format: report.Format, Scenario: failoverPart, Command: "go run ./" + first.Command, Began: first.Began, Rounds: len(results), Machine: first.Machine,
		About: "A process for each node; that of the leader is killed (SIGKILL) a third into the window: the longest time that a proposer on another node had nothing applied.",
		Cases: []report.Case{{
			Name: "leader's process killed", Measure: "failover", Contenders: []report.Contender{{Name: first.System, Runs: results}},
			Flags: []string{"-outstanding", strconv.Itoa(first.Plan.Outstanding), "-payload", strconv.Itoa(first.Plan.Payload)},
		}},
	}
	c.Cases[0].Sum()
	return &c
}

// once kills one leader.
func (o *failoverOptions) once(ctx context.Context, stderr io.Writer) (_ *report.Result, err error) {
	dir, err := os.MkdirTemp(o.dir, "copycat-failover-")
	if err != nil {
		return nil, fmt.Errorf("directory for the nodes: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	machine, err := measure.ReadMachine(dir)
	if err != nil {
		return nil, err
	}
	ctx, cancel := limit(ctx, o.plan)
	defer cancel()
	began := time.Now().UTC()
	c := &processes{stderr: stderr}
	defer c.close()
	if err := c.startOnLoopback(ctx, o.plan.Nodes, dir); err != nil {
		return nil, err
	}
	leader, err := c.subscribe(ctx, o.plan, "")
	if err != nil {
		return nil, err
	}
	proposer := c.nodes[0]
	if proposer == leader {
		proposer = c.nodes[1]
	}
	if _, err := proposer.ask(&nodeRequest{Do: "load"}); err != nil {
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
	a, _, err := c.without(func(n *process) bool { return n == leader }).finish(ctx, proposer)
	if err != nil {
		return nil, err
	}
	a.Result.Machine, a.Result.Began = machine, began
	return &a.Result, nil
}

// startOnLoopback starts nodes that find each other by the first one.
func (c *processes) startOnLoopback(ctx context.Context, nodes int, dir string) error {
	var peers []string
	for i := range nodes {
		name := fmt.Sprintf("node%d", i)
		s := &nodeStart{LAN: true}
		s.Config.Hostname, s.Config.Rack, s.Config.CopyCatDataDir, s.Config.PeersToContact = "127.0.0.1", name, filepath.Join(dir, name), peers
		if err := c.start(ctx, name, 0, (*exec.Cmd).Start, s); err != nil {
			return err
		}
		if i == 0 {
			a, err := c.nodes[0].ask(&nodeRequest{Do: "status"})
			if err != nil {
				return err
			}
			peers = []string{a.Status.Gossip}
		}
	}
	return c.awaitAll(ctx)
}
