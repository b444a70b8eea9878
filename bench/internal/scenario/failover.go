package scenario

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"

	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/load"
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

// RunFailover is the command "bench failover".
func RunFailover(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	o := loopback{command: "bench failover", load: killLeader, plan: load.Plan{Nodes: 3, Structures: 1, Proposers: load.AtFollower}}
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
	return o.run(ctx, args, stdout, stderr)
}

// killLeader loads a follower and kills the leader.
func killLeader(ctx context.Context, plan load.Plan, c *processes, leader *process) (*report.Result, error) {
	proposer := c.nodes[0]
	if proposer == leader {
		proposer = c.nodes[1]
	}
	if _, err := proposer.ask(&remote.Request{Do: remote.DoLoad}); err != nil {
		return nil, err
	}
	if err := cli.Pause(ctx, plan.Warmup+plan.Seconds/3); err != nil {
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
	a.Measure = "failover"
	return &a.Result, nil
}
