package scenario

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/compare"
	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/remote"
	"github.com/copycat-replication/copycat/bench/internal/report"
)

const takeoverUsage = `bench takeover runs a program that works on its leader: three nodes, one process
each, over loopback, with default timeouts. The system is hashiraft or hashicorp,
and both run the same FSM. The program's leader, which is also the Raft leader, is
killed or paused. The result is the time until the next leader has applied its
first command. Side by side, in rounds: bench compare -scenario takeover.
`

// leaderFault is what happens to the process of a program's leader.
type leaderFault string

const (
	leaderKilled leaderFault = "kill"
	leaderPaused leaderFault = "pause"
)

// commandInterval separates the commands of the first leader.
const commandInterval = 10 * time.Millisecond

var errEarlyTakeover = errors.New("the program's leader changed before the fault")

// RunTakeover is the command "bench takeover".
func RunTakeover(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	o := loopback{
		command: "bench takeover", setup: compare.TakeoverSetup,
		plan: load.Plan{Nodes: 3, Structures: 1, Payload: 128, Outstanding: 1, Blocking: true, Proposers: load.AtLeader},
	}
	var fault leaderFault
	f := flag.NewFlagSet(o.command, flag.ContinueOnError)
	f.StringVar(&o.system.name, "system", "hashiraft", "`name` of the system, which is built then: hashiraft or hashicorp; or the path of such a program")
	f.StringVar(&o.system.flags, "system-flags", "", "that system's own `flags`, with spaces between them. The path of hashicorp's program needs -counter")
	cli.Choice(f, &fault, "fault", "`what` to do to the leader's process: kill (SIGKILL) or pause (SIGSTOP)", leaderKilled, leaderPaused)
	f.IntVar(&o.runs, "runs", 5, "`number` of runs, each on new nodes")
	f.Float64Var(&o.plan.Warmup, "warmup", 2, "`seconds` in which the first leader applies commands")
	f.Float64Var(&o.plan.Seconds, "seconds", 30, "time `limit` for the next leader's first command")
	f.StringVar(&o.dir, "dir", os.TempDir(), "`directory` for the nodes' files")
	f.StringVar(&o.json, "json", "", "append results to this `file`, one JSON object a line")
	if code, done := cli.Flags(f, takeoverUsage, args, stderr); done {
		return code
	}
	if !strings.ContainsRune(o.system.name, os.PathSeparator) && !o.setup.Has(o.system.name) {
		_, _ = fmt.Fprintf(stderr, "system: %q runs no program with a leader; need hashiraft or hashicorp\n", o.system.name)
		return 2
	}
	o.load = func(ctx context.Context, plan load.Plan, c *processes, leader *process) (*report.Result, error) {
		took, err := timeTakeover(ctx, plan, c, leader, fault)
		if err != nil {
			return nil, err
		}
		return &report.Result{System: filepath.Base(o.system.name), Measure: report.KindTakeover, Plan: plan, Takeover: milliseconds(took)}, nil
	}
	return o.run(ctx, args, stdout, stderr)
}

// firstCommand is the outcome of a node's wait for the lead.
type firstCommand struct {
	count uint64 // of the commands that the FSM has applied with it
	at    time.Time
	err   error
}

// timeTakeover returns the time from the leader's fault to the next leader's first command. It kills all nodes.
func timeTakeover(ctx context.Context, plan load.Plan, c *processes, leader *process, fault leaderFault) (time.Duration, error) {
	var waiting sync.WaitGroup
	defer waiting.Wait()
	defer c.killAll() // one node still waits for the lead, and one may be paused
	if _, err := c.askAll(func(int) *remote.Request { return &remote.Request{Do: remote.DoOpen} }); err != nil {
		return 0, err
	}
	// The Raft leader's program campaigns alone at first. So both leaders are lost together, as in hashicorp/raft.
	if _, err := leader.applyAsLeader(plan); err != nil {
		return 0, err
	}
	successors := make(chan firstCommand, len(c.nodes))
	for _, n := range c.without(func(n *process) bool { return n == leader }).nodes {
		waiting.Go(func() {
			count, err := n.applyAsLeader(plan)
			successors <- firstCommand{count, time.Now(), err}
		})
	}
	count, err := leader.warmUpAsLeader(ctx, plan)
	if err != nil {
		return 0, err
	}

	began := time.Now()
	if err := fault.inflict(leader); err != nil {
		return 0, err
	}
	select {
	case first := <-successors:
		return first.at.Sub(began), first.check(began, count)
	case <-time.After(time.Duration(plan.Seconds * float64(time.Second))):
		return 0, fmt.Errorf("no next leader has applied a command within %g s", plan.Seconds)
	case <-ctx.Done():
		return 0, fmt.Errorf("wait for the next leader: %w", context.Cause(ctx))
	}
}

// check returns an error unless the command followed the fault, and exactly the commands of the last leader.
func (f firstCommand) check(fault time.Time, lastCount uint64) error {
	switch {
	case f.err != nil:
		return f.err
	case f.at.Before(fault):
		return errEarlyTakeover
	case f.count != lastCount+1:
		return fmt.Errorf("the next leader's first command is number %d, but the last leader had applied %d", f.count, lastCount)
	}
	return nil
}

func (f leaderFault) inflict(leader *process) error {
	if f == leaderKilled {
		return leader.kill()
	}
	if err := leader.child.Pause(); err != nil {
		return fmt.Errorf("pause the leader: %w", err)
	}
	return nil
}

// warmUpAsLeader applies commands for the plan's warm-up, and returns the last count. The node must keep the Raft lead.
func (n *process) warmUpAsLeader(ctx context.Context, plan load.Plan) (count uint64, err error) {
	for began := time.Now(); ; {
		if count, err = n.applyAsLeader(plan); err != nil {
			return 0, err
		}
		if time.Since(began).Seconds() >= plan.Warmup {
			return count, n.leads()
		}
		if err := cli.Pause(ctx, commandInterval.Seconds()); err != nil {
			return 0, fmt.Errorf("commands before the fault: %w", err)
		}
	}
}

// applyAsLeader waits until the node's program leads, and applies one command. It returns how many the FSM has applied.
func (n *process) applyAsLeader(plan load.Plan) (uint64, error) {
	timeout := askTimeout + time.Duration((plan.Warmup+plan.Seconds)*float64(time.Second))
	call := remote.Call{Op: remote.OpLead, Value: strings.Repeat("x", plan.Payload), Timeout: timeout}
	a, err := n.ask(&remote.Request{Do: remote.DoCall, Call: call})
	if err != nil {
		return 0, err
	}
	if a.Reply.Failure != "" {
		return 0, fmt.Errorf("node %s: apply a command as the leader: %s", n.name, a.Reply.Failure)
	}
	return strconv.ParseUint(a.Reply.Value, 10, 64)
}
