// Package fleet measures what a NonVoting pod and a storage node cost, as the number of pods grows.
package fleet

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/measure"
	"github.com/copycat-replication/copycat/bench/internal/remote"
	"github.com/copycat-replication/copycat/bench/internal/report"
)

const about = `bench fleet runs clusters of three storage nodes and many NonVoting pods, one process each, over loopback.
The nodes have one port, names, TLS and the WAN profile, and every pod has the same map open.
All clusters idle at the same time, which saves minutes. Then, in one cluster after the other, a pod joins,
a storage node is replaced, and three quarters of the pods leave at once. In rounds: bench compare -scenario fleet.
`

// setupLimit is how long a run may take beyond its warm-up and window.
const setupLimit = 10 * time.Minute

type options struct {
	sizes              []int
	runs               int
	warmup, seconds    float64
	program, dir, json string
}

func (o *options) parseSizes(list string) error {
	o.sizes = nil
	for word := range strings.SplitSeq(list, ",") {
		pods, err := strconv.Atoi(strings.TrimSpace(word))
		if err != nil || pods < 1 {
			return fmt.Errorf("%q is no number of pods", word)
		}
		o.sizes = append(o.sizes, pods)
	}
	return nil
}

// Run is the command bench fleet. The nodes write to stderr concurrently.
func Run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	o, f := options{sizes: []int{12, 48, 100}}, flag.NewFlagSet("bench fleet", flag.ContinueOnError)
	f.Func("pods", "`numbers` of pods, one for each cluster, with commas (default 12,48,100)", o.parseSizes)
	f.IntVar(&o.runs, "runs", 1, "`number` of runs, each on new nodes")
	f.Float64Var(&o.warmup, "warmup", 130, "`seconds` before the window, in which gossip settles")
	f.Float64Var(&o.seconds, "seconds", 15, "`seconds` in which the idle costs are counted")
	f.StringVar(&o.program, "system", "", "`path` of the bench program that runs the nodes (default: this one)")
	f.String("system-flags", "", "unused; bench compare passes it to every command")
	f.StringVar(&o.dir, "dir", os.TempDir(), "`directory` for the nodes' files")
	f.StringVar(&o.json, "json", "", "append results to this `file`, one JSON object a line")
	node := f.Bool("node", false, "be one node, as the command starts it")
	if code, done := cli.Flags(f, about, args, stderr); done {
		return code
	}
	var err error
	switch {
	case *node:
		err = serve(ctx)
	case o.runs < 1 || o.seconds <= 0:
		_, _ = fmt.Fprintln(stderr, "-runs and -seconds must be above 0")
		return 2
	default:
		err = o.measure(ctx, args, stdout, stderr)
	}
	if err != nil {
		_, _ = fmt.Fprintln(stderr, err)
		return 1
	}
	return 0
}

func (o *options) measure(ctx context.Context, args []string, stdout, stderr io.Writer) (err error) {
	if o.program == "" {
		if o.program, err = os.Executable(); err != nil {
			return err
		}
	}
	ours := report.Contender{Name: "copycat"}
	for run := 1; run <= o.runs; run++ {
		r := report.Result{Format: report.Format, System: ours.Name, Measure: report.KindFleet, Began: time.Now().UTC(), Run: run, Runs: o.runs}
		if err := o.once(ctx, &r, stderr); err != nil {
			return fmt.Errorf("run %d: %w", run, err)
		}
		if err := report.Append(o.json, r); err != nil {
			return err
		}
		ours.Runs = append(ours.Runs, r)
	}
	table := report.Case{Name: "fleet", Flags: args, Measure: report.KindFleet, Contenders: []report.Contender{ours}}
	table.Sum()
	_, err = io.WriteString(stdout, table.Markdown())
	return err
}

// once measures a new cluster of each size.
func (o *options) once(ctx context.Context, r *report.Result, stderr io.Writer) (err error) {
	ctx, cancel := context.WithTimeout(ctx, setupLimit+time.Duration((o.warmup+o.seconds)*float64(time.Second)))
	defer cancel()
	dir, err := os.MkdirTemp(o.dir, "copycat-fleet-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if r.Machine, err = measure.ReadMachine(dir); err != nil {
		return err
	}
	credentials, err := remote.NewCredentials([]netip.Addr{netip.MustParseAddr(loopback)})
	if err != nil {
		return err
	}
	var fleets []*fleet
	for i, pods := range o.sizes {
		f := &fleet{program: o.program, dir: filepath.Join(dir, strconv.Itoa(i)), credentials: credentials, stderr: stderr, figures: report.Fleet{Pods: pods}}
		defer f.kill()
		fleets = append(fleets, f)
	}
	for _, stage := range []struct {
		step  func(*fleet) error
		pause float64
	}{
		{step: func(f *fleet) error { return f.start(ctx) }, pause: o.warmup},
		{step: (*fleet).beginIdle, pause: o.seconds},
		{step: (*fleet).endIdle},
		{step: func(f *fleet) error { defer f.kill(); return f.change(ctx) }},
	} {
		for _, f := range fleets {
			if err := stage.step(f); err != nil {
				return fmt.Errorf("%d pods: %w", f.figures.Pods, errors.Join(err, ctx.Err()))
			}
		}
		if err := cli.Pause(ctx, stage.pause); err != nil {
			return err
		}
	}
	for _, f := range fleets {
		r.Fleets = append(r.Fleets, f.figures)
	}
	return nil
}
