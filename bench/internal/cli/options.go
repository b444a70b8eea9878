package cli

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/remote"
)

// Command is a system that can be measured.
type Command struct {
	Name  string // of the system, as results have it
	About string // for -h: what is run, in a few lines
	// Subscribers: there can be more or fewer of them than nodes.
	Subscribers bool
	// Flags adds the system's own flags; may be nil.
	Flags func(*flag.FlagSet)
	// Settings says what a reader of the result has to know of the system's
	// configuration. It is called after the flags were read; may be nil.
	Settings func() string
	// Open starts the system with all its nodes, and returns when each
	// structure has a leader and all its voters and can be proposed to. It
	// keeps its files under dir, which is its own and empty. Each Consumer of
	// the load is told what is applied at its node from then on.
	Open func(ctx context.Context, dir string, l *load.Load) (load.System, error)
	// Join starts one node of a cluster of processes; may be nil.
	Join remote.Join
}

// options is what the command line says.
type options struct {
	plan load.Plan
	dir  string
	runs int
	mode string

	fill   int64
	sample float64
	wake   int

	json, cpuProfile, memProfile, openProfile, trace string
}

const usage = `%s

One operation is one proposal, committed by a majority with its fsyncs, and
applied at its proposer. All nodes run in this process, and talk over loopback;
their files are in a temporary directory under -dir, which should be on the
disk that you care about. A table goes to the terminal, progress to stderr, and
with -json one JSON object a line for each run is appended to a file. CPU and
memory are of the process: all replicas, all proposers and the harness.

For example, each behind the name of this program:
  -outstanding 1                              latency of a single commit
  -outstanding 4096 -seconds 20 -runs 5       throughput, with medians
  -structures 64 -outstanding 4096            many structures
  -proposers follower -outstanding 256        proposals that are forwarded
  -rate 10000 -outstanding 16384              latency at a given load
  -measure idle -structures 1000              what structures cost that nobody uses
`

// BlockingUsage describes the flag -blocking.
const BlockingUsage = "use the system's blocking call, from as many goroutines as -outstanding says"

// parse reads the command line; done says that the command ends with it, and with
// this exit code.
func parse(c *Command, args []string, stderr io.Writer) (_ *options, code int, done bool) {
	o := &options{}
	f := flag.NewFlagSet("bench", flag.ContinueOnError)
	f.IntVar(&o.plan.Nodes, "nodes", 3, "`number` of nodes; all subscribe to all structures and apply")
	f.IntVar(&o.plan.Structures, "structures", 1, "`number` of data structures")
	f.IntVar(&o.plan.Payload, "payload", 128, "`bytes` of a proposal, 8 at least")
	f.IntVar(&o.plan.Outstanding, "outstanding", 256, "`number` of proposals under way at any time, over all proposers together;\nwith fewer than proposers, only as many structures are active and the rest idles")
	f.BoolVar(&o.plan.Blocking, "blocking", false, BlockingUsage)
	f.Float64Var(&o.plan.Rate, "rate", 0, "`number` of proposals in a second over all proposers together, as long as -outstanding has room; 0: as many\nas it has room for. Latency counts from when each was due")
	f.Float64Var(&o.plan.Overload, "overload", 0, "in place of -rate: this `number` of times what the system has taken in the second half of the warm-up; what is\noverdue by "+load.Patience.String()+" is left out. With a large -outstanding it is the system's own window that pushes back")
	Choice(f, &o.plan.Proposers, "proposers", "`where` the proposers are: leader, follower (one for each structure) or all (one on each node)", load.AtLeader, load.AtFollower, load.AtAll)
	f.IntVar(&o.plan.Subscribers, "subscribers", 0, "`number` of subscribers of each structure, number i on node i modulo -nodes; 0: one on each node;\nthe others only look on, and with fewer the other nodes' replicas have none")
	f.Float64Var(&o.plan.Seconds, "seconds", 10, "`length` of the measured window")
	f.Float64Var(&o.plan.Warmup, "warmup", 5, "`seconds` of load before it")
	Choice(f, &o.mode, "measure", modeUsage, modeLoad, modeIdle, modeRecovery, modeDisk)
	f.Int64Var(&o.fill, "fill", 256<<20, "`bytes` of payloads that are proposed before a recovery")
	f.Int64Var(&o.plan.State, "state", 0, "`bytes` of a consumer's snapshot; 0: a few")
	f.Float64Var(&o.sample, "sample", 0, "`seconds` between samples of memory and disk; 0: none")
	f.IntVar(&o.wake, "wake", 0, "`number` of structures that are woken at the end of -measure idle: one after the other, each is proposed to twice, and the\nlatencies of the first and of the second proposals are told")
	f.IntVar(&o.runs, "runs", 1, "`number` of runs, each on new nodes; with three or more, a row of medians")
	f.StringVar(&o.dir, "dir", os.TempDir(), "`directory` for the nodes' files; what is made there is removed at the end")
	f.StringVar(&o.json, "json", "", "append results to this `file`, one JSON object a line")
	f.StringVar(&o.cpuProfile, "cpuprofile", "", "write a CPU profile of the measured window (of the last run) to this `file`")
	f.StringVar(&o.memProfile, "memprofile", "", "write a profile of all allocations up to the end of the window, and of what is still used then (of the last run), to this `file`")
	f.StringVar(&o.openProfile, "openprofile", "", "write a CPU profile of opening again, with -measure idle or recovery (of the last run), to this `file`")
	f.StringVar(&o.trace, "trace", "", "write an execution trace of the measured window (of the last run) to this `file`; keep -seconds small")
	if c.Flags != nil {
		c.Flags(f)
	}
	if code, done := Flags(f, fmt.Sprintf(usage, strings.TrimSpace(c.About)), args, stderr); done {
		return nil, code, true
	}
	err := o.plan.Validate()
	if o.fill < int64(o.plan.Payload) || o.sample < 0 || o.wake < 0 {
		err = errors.Join(err, fmt.Errorf("fill: %d bytes, need a payload at least; sample: %g seconds, wake: %d, need 0 or more", o.fill, o.sample, o.wake))
	}
	if o.plan.Overload > 0 && o.mode != modeLoad {
		err = errors.Join(err, fmt.Errorf("overload: need -measure %s", modeLoad))
	}
	if o.plan.Blocking && o.mode != modeLoad {
		err = errors.Join(err, fmt.Errorf("blocking: need -measure %s", modeLoad))
	}
	if o.runs < 1 {
		err = errors.Join(err, fmt.Errorf("runs: %d, need 1 or more", o.runs))
	}
	if o.plan.Subscribers != 0 && !c.Subscribers {
		err = errors.Join(err, fmt.Errorf("subscribers: %w: %s has one on each node", load.ErrUnsupported, c.Name))
	}
	if err != nil {
		fmt.Fprintln(stderr, err)
		return nil, 2, true
	}
	return o, 0, false
}

// Check tells whether the command takes these flags.
func (c *Command) Check(args []string) error {
	var said strings.Builder
	if _, _, done := parse(c, args, &said); done {
		return errors.New(said.String())
	}
	return nil
}
