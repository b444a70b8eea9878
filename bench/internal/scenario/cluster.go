package scenario

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/compare"
	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/remote"
	"github.com/copycat-replication/copycat/bench/internal/report"
)

const clusterUsage = `bench cluster measures a steady load on three nodes, one process each, over
loopback. Proposals come from inside the nodes' processes. CPU time and peak RSS
are summed over the three. Beside the peers, in rounds: bench compare -scenario headline.

For example:
  cluster -blocking -outstanding 4096 -profiles profiles
  cluster -blocking -proposers follower -system dragonboat
`

// RunCluster is the command "bench cluster".
func RunCluster(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	var steady steadyLoad
	o := loopback{command: "bench cluster", load: steady.run, plan: load.Plan{Nodes: 3}}
	f := flag.NewFlagSet(o.command, flag.ContinueOnError)
	o.system.addFlags(f)
	f.IntVar(&o.runs, "runs", 1, "`number` of runs, each on new nodes")
	f.IntVar(&o.plan.Structures, "structures", 1, "`number` of data structures")
	f.IntVar(&o.plan.Payload, "payload", 128, "`bytes` of a proposal")
	f.IntVar(&o.plan.Outstanding, "outstanding", 256, "`number` of proposals in flight, in total")
	f.BoolVar(&o.plan.Blocking, "blocking", false, cli.BlockingUsage)
	cli.Choice(f, &o.plan.Proposers, "proposers", "`where` each structure's proposers are: leader, follower or all", load.AtLeader, load.AtFollower, load.AtAll)
	f.Float64Var(&o.plan.Seconds, "seconds", 10, "`length` of the measured window")
	f.Float64Var(&o.plan.Warmup, "warmup", 3, "`seconds` of load before it")
	f.StringVar(&steady.profiles, "profiles", "", "write each node's CPU and heap profile of the last run into this `directory`: leader, follower1 (which\nproposes with -proposers follower) and follower2, by their roles in the first structure")
	f.StringVar(&o.dir, "dir", os.TempDir(), "`directory` for the nodes' files")
	f.StringVar(&o.json, "json", "", "append results to this `file`, one JSON object a line")
	if code, done := cli.Flags(f, clusterUsage, args, stderr); done {
		return code
	}
	o.setup = compare.LocalSetup(o.plan.Structures)
	return o.run(ctx, args, stdout, stderr)
}

// steadyLoad has every node run its share of a plan.
type steadyLoad struct {
	profiles string // a directory; empty: none
}

func (s *steadyLoad) run(ctx context.Context, plan load.Plan, c *processes, _ *process) (*report.Result, error) {
	if s.profiles != "" {
		if err := os.MkdirAll(s.profiles, 0o750); err != nil {
			return nil, fmt.Errorf("profiles: %w", err)
		}
	}
	leaders, err := c.leaders(ctx, plan.Structures)
	if err != nil {
		return nil, err
	}
	_, err = c.askAll(func(node int) *remote.Request {
		return &remote.Request{Do: remote.DoLoad, Leaders: leaders, Profile: s.profile((node - leaders[0] + plan.Nodes) % plan.Nodes)}
	})
	if err != nil {
		return nil, err
	}
	o, err := c.finish(ctx, c.nodes...)
	if err != nil {
		return nil, err
	}
	o.AddParts(o.parts)
	return &o.Result, nil
}

// profile names the profiles of the nth node after the leader.
func (s *steadyLoad) profile(nth int) string {
	switch {
	case s.profiles == "":
		return ""
	case nth == 0:
		return filepath.Join(s.profiles, "leader")
	}
	return filepath.Join(s.profiles, fmt.Sprintf("follower%d", nth))
}

// leaders waits until every structure has a leader, and returns their nodes.
func (c *processes) leaders(ctx context.Context, structures int) ([]int, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	for {
		all, err := c.statuses()
		if err != nil {
			return nil, err
		}
		leaders := slices.Repeat([]int{-1}, structures)
		for node, status := range all {
			for _, structure := range status.Led {
				leaders[structure] = node
			}
		}
		missing := slices.Index(leaders, -1)
		if missing < 0 {
			return leaders, nil
		}
		if err := cli.Pause(ctx, look.Seconds()); err != nil {
			return nil, fmt.Errorf("%w %d: %w", errNoLeader, missing, err)
		}
	}
}
