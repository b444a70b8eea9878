package compare

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/bench/internal/cli"
)

type options struct {
	scenarios   []scenario
	systems     []string
	rounds      int
	roundsGiven bool
	seconds     float64
	warmup      float64
	match       string
	most        float64
	dir         string
	json        string
	plots       string
	doc         string
	quick       bool
	rtt         string
	lossless    bool // no packets can be lost here

	logBytes, snapshotBytes int64
}

const usage = `bench compare runs CopyCat and its peers side by side, and reports medians,
their spread, and ratios of runs of the same round.

It needs the go command and this source tree: it builds CopyCat's bench and
those of the peers (bench/peers, each a module of its own). A peer that cannot
be built is reported and left out. Results go to a file (-json), tables to the
terminal, progress to stderr; with -plots also plots (SVG), with -doc also tables
into a document, between the lines <!-- results:NAME --> and <!-- end -->.

For example, from the root of the source tree:
  go run ./bench compare                    the rows of the lan scenario, five rounds: 50 minutes
  go run ./bench compare -scenario headline    one process per node, as one Markdown table: 15 minutes
  go run ./bench compare -scenario lan -match 4,096 -systems copycat,dragonboat -rounds 3 -seconds 2
  go run ./bench compare -scenario groups -most 1000 -systems copycat,etcd -rounds 1
  go run ./bench compare -scenario centers -rtt 10ms,20ms,25ms    between your data centers
  go run ./bench compare -scenario all,soak -quick    whether everything works here: twenty minutes
  go run ./bench compare -scenario all -doc bench/results/tables.md -plots bench/results/plots

A scenario has cases, whose names are the heads of its tables, and which -match
picks; each case is one run for each system and round. The whole of groups, rate,
idle and recovery takes hours with the peers, and tens of GB of disk and memory.

Scenarios:
`

// parse reads the command line; done says that the command ends with it, and with
// this exit code.
func parse(args []string, stderr io.Writer) (_ *options, code int, done bool) {
	o := &options{}
	f := flag.NewFlagSet("bench compare", flag.ContinueOnError)
	names := f.String("scenario", "lan", "`names` of scenarios, with commas; all: every one but soak")
	taking := f.String("systems", strings.Join(systems, ","), "`names` of the systems, with commas; ratios are of the first one")
	f.IntVar(&o.rounds, "rounds", defaultRounds, "`number` of rounds (headline: 3); with fewer than five say so where you show the figures")
	f.Float64Var(&o.seconds, "seconds", 0, "`length` of a run's window; 0: 5, or what the scenario needs; most cases of backpressure have their own")
	f.Float64Var(&o.warmup, "warmup", 0, "`seconds` before it; 0: 5, or what the scenario needs")
	f.StringVar(&o.match, "match", "", "only cases whose name contains this `text`, or one of several with | between them; a document then has those alone")
	f.Float64Var(&o.most, "most", 0, "only cases of up to this `number` of structures, subscribers or proposals, where that is what differs; 0: all")
	f.StringVar(&o.rtt, "rtt", defaultRTT, "`durations` of the round trips in the scenario centers: between the first and second, first and third, second and third")
	f.StringVar(&o.dir, "dir", os.TempDir(), "`directory` for the nodes' files: on the disk that you care about")
	f.StringVar(&o.json, "json", "bench-results.json", "`file` of results; scenarios of an earlier one that are not run now stay in it")
	f.StringVar(&o.plots, "plots", "", "`directory` for plots; empty: none")
	f.StringVar(&o.doc, "doc", "", "`file` whose tables are to be replaced; empty: none")
	f.Int64Var(&o.logBytes, "log-bytes", 1<<30, "`size` of the log in the recovery scenario")
	f.Int64Var(&o.snapshotBytes, "snapshot-bytes", 1<<30, "`size` of the snapshot in the recovery and backpressure scenarios")
	f.BoolVar(&o.quick, "quick", false, "see that everything works, and not how fast: one round, short windows, little data, and only cases of up to\nten structures, subscribers or proposals; other flags still count")
	about := usage
	for _, s := range scenarios() {
		about += fmt.Sprintf("  %-13s %s\n", s.name, s.about)
	}
	if code, done := cli.Flags(f, about, args, stderr); done {
		return nil, code, true
	}
	var errs []error
	if o.quick {
		for name, value := range map[string]string{"rounds": "1", "warmup": "0.5", "most": quickMost, "log-bytes": quickBytes, "snapshot-bytes": quickBytes} {
			errs = append(errs, f.Set(name, value))
		}
		errs = append(errs, f.Parse(args)) // what is given goes before
	}
	f.Visit(func(x *flag.Flag) { o.roundsGiven = o.roundsGiven || x.Name == "rounds" })
	check := func(ok bool, format string, a ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf(format, a...))
		}
	}
	o.systems = strings.Split(*taking, ",")
	for _, s := range o.systems {
		check(slices.Contains(systems, s), "systems: %q is none of %s", s, strings.Join(systems, ", "))
	}
	for _, name := range strings.Split(*names, ",") {
		known := false
		for _, s := range scenarios() {
			if name == s.name || (name == "all" && s.name != "soak") {
				o.scenarios, known = append(o.scenarios, s), true
			}
		}
		check(known, "scenario: %q is not known; -h lists them", name)
	}
	check(o.rounds >= 1, "rounds: %d, need 1 or more", o.rounds)
	check(o.seconds >= 0 && o.warmup >= 0, "seconds: %g, warmup: %g, need 0 or more", o.seconds, o.warmup)
	check(o.logBytes >= 1<<20 && o.snapshotBytes >= 1<<20, "log-bytes and snapshot-bytes: need 1 MB or more")
	// A scenario of which nothing is measured keeps its tables.
	o.scenarios = slices.DeleteFunc(o.scenarios, func(s scenario) bool { return len(chosen(o, &s)) == 0 })
	check(len(o.scenarios) > 0 || len(errs) > 0, "match: %q is in no name of a case that these systems take part in", o.match)
	if err := errors.Join(errs...); err != nil {
		fmt.Fprintln(stderr, err)
		return nil, 2, true
	}
	return o, 0, false
}

const defaultRounds = 5

func (o *options) roundsOf(s *scenario) int {
	if o.roundsGiven || s.rounds == 0 {
		return o.rounds
	}
	return s.rounds
}

// lengths are the window and the warm-up of a scenario's runs.
func (o *options) lengths(s *scenario) (seconds, warmup float64) {
	first := func(of ...float64) float64 {
		for _, f := range of {
			if f > 0 {
				return f
			}
		}
		return 0
	}
	if o.quick {
		return first(o.seconds, s.quick, 1), o.warmup
	}
	return first(o.seconds, s.seconds, 5), first(o.warmup, s.warmup, 5)
}

const (
	quickBytes = "33554432"
	quickMost  = "10"
)

// takes reports whether a case takes part.
func (o *options) takes(p *preset) bool {
	if o.most > 0 && p.x > o.most || o.lossless && p.losesPackets {
		return false
	}
	return slices.ContainsFunc(strings.Split(o.match, "|"), func(text string) bool { return strings.Contains(p.name, text) })
}
