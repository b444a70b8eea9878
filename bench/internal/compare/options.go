package compare

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/report"
)

type options struct {
	scenarios  []scenario
	systems    []string
	rounds     int
	seconds    float64
	warmup     float64
	match      string
	most       float64
	dir        string
	json       string
	plots      string
	doc        string
	programs   string
	command    string // as results name it
	rtt        string
	resume     bool
	proxies    bool // there are no network namespaces here
	noAffinity bool // processes cannot be pinned here

	logBytes, snapshotBytes int64
}

const usage = `bench compare runs CopyCat beside its peers or its last release, and reports medians,
their range, and ratios between runs of the same round.

It needs the go command and this source tree, from which it builds each system.
Results go to a file (-json), tables to the terminal, and progress to stderr.
With -doc, tables also go between the lines <!-- results:NAME --> and <!-- end -->.

For example, from the root of the source tree:
  go run ./bench compare -scenario headline
  go run ./bench compare -scenario lan -match 4,096 -systems copycat,dragonboat -seconds 2
  go run ./bench compare -scenario centers -rtt 10ms,20ms,25ms    between your data centers

Scenarios (those with * are no part of all):
`

const (
	resultsFile   = "bench-results.json"
	matchUsage    = "only cases whose name contains this `text`, or one of several with | between them"
	roundsUsage   = "`number` of rounds"
	resumeUsage   = "continue the last command that wrote tables or plots: keep its undisturbed runs of programs that have not changed"
	programsUsage = "`directory` that keeps the systems' programs, which saves linking them again; empty: a temporary one"
)

// parse reads the command line; done says that the command ends with it, and with
// this exit code.
func parse(args []string, stderr io.Writer) (_ *options, code int, done bool) {
	o := &options{command: commandText("compare", args)}
	f := flag.NewFlagSet("bench compare", flag.ContinueOnError)
	names := f.String("scenario", "lan", "`names` of scenarios, with commas, or all")
	taking := f.String("systems", strings.Join(systems, ","), "`names` of the systems, with commas; ratios are of the first one. Without this flag, long cases run only their best peers")
	f.IntVar(&o.rounds, "rounds", 3, roundsUsage)
	f.BoolVar(&o.resume, "resume", false, resumeUsage)
	f.Float64Var(&o.seconds, "seconds", 0, "`length` of a run's window; 0: the case's own")
	f.Float64Var(&o.warmup, "warmup", 0, "`seconds` before it; 0: the case's own")
	f.StringVar(&o.match, "match", "", matchUsage)
	f.Float64Var(&o.most, "most", 0, "only cases of up to this `number` of structures; 0: all")
	f.StringVar(&o.programs, "programs", "", programsUsage)
	f.StringVar(&o.rtt, "rtt", defaultRTT, "`durations` of the round trips in the scenario centers: between the first and second, first and third, second and third")
	f.StringVar(&o.dir, "dir", os.TempDir(), "`directory` for the nodes' files: on the disk that you care about")
	f.StringVar(&o.json, "json", resultsFile, "`file` of results, which keeps what is not measured again; empty: none")
	f.StringVar(&o.plots, "plots", "", "`directory` for plots; empty: none")
	f.StringVar(&o.doc, "doc", "", "`file` whose tables are to be replaced; empty: none")
	f.Int64Var(&o.logBytes, "log-bytes", 1<<30, "`size` of the log in the recovery scenario")
	f.Int64Var(&o.snapshotBytes, "snapshot-bytes", 1<<30, "`size` of the snapshot in the recovery and backpressure scenarios")
	quick := f.Bool("quick", false, "see that everything works, and not how fast: one round, short windows, little data, and only cases of up to\n"+quickMost+" structures; other flags still count")
	about := usage
	for _, s := range scenarios(o) {
		if s.extra {
			s.name += "*"
		}
		about += fmt.Sprintf("  %-13s %s\n", s.name, s.about)
	}
	if code, done := cli.Flags(f, about, args, stderr); done {
		return nil, code, true
	}
	var errs []error
	if *quick {
		for name, value := range map[string]string{"rounds": "1", "seconds": "1", "warmup": "0.5", "most": quickMost, "log-bytes": quickBytes, "snapshot-bytes": quickBytes} {
			errs = append(errs, f.Set(name, value))
		}
		errs = append(errs, f.Parse(args)) // what is given goes before
	}
	check := func(ok bool, format string, a ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf(format, a...))
		}
	}
	o.systems = strings.Split(*taking, ",")
	for _, s := range o.systems {
		check(slices.Contains(systems, s), "systems: %q is none of %s", s, strings.Join(systems, ", "))
	}
	systemsNamed := false
	f.Visit(func(given *flag.Flag) { systemsNamed = systemsNamed || given.Name == "systems" })
	for _, name := range strings.Split(*names, ",") {
		known := false
		for _, s := range scenarios(o) {
			if !s.selectedBy(name) {
				continue
			}
			if systemsNamed {
				s.admitAll()
			}
			if !slices.ContainsFunc(o.scenarios, func(taken scenario) bool { return taken.name == s.name }) {
				o.scenarios = append(o.scenarios, s)
			}
			known = true
		}
		check(known, "scenario: %q is not known; -h lists them", name)
	}
	check(o.rounds >= 1, "rounds: %d, need 1 or more", o.rounds)
	check(!o.resume || o.keepsJournal(), "resume: need -json, and -doc or -plots")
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

// publishes reports whether the results go into a document or plots, which take no disturbed run.
func (o *options) publishes() bool { return o.doc != "" || o.plots != "" }

func (o *options) keepsJournal() bool { return o.publishes() && o.json != "" }

// lengths are the window and the warm-up of a case's runs.
func (o *options) lengths(s *scenario, p *preset) (seconds, warmup float64) {
	seconds, warmup = cmp.Or(o.seconds, p.seconds, s.seconds), cmp.Or(o.warmup, p.warmup, s.warmup)
	if p.fixed {
		seconds = max(seconds, cmp.Or(p.seconds, s.seconds))
	}
	if p.kind == report.KindUpkeep && o.publishes() { // an earlier window would not show the steady state
		warmup = max(warmup, p.warmup)
	}
	return seconds, warmup
}

const (
	quickBytes = "33554432"
	quickMost  = "1000"
)

// takes reports whether a case takes part.
func (o *options) takes(p *preset) bool {
	tooLarge := o.most > 0 && float64(p.structures) > o.most
	lacksNamespaces := o.proxies && p.needsNamespaces
	lacksAffinity := o.noAffinity && p.pinned
	if tooLarge || lacksNamespaces || lacksAffinity {
		return false
	}
	return slices.ContainsFunc(strings.Split(o.match, "|"), func(text string) bool { return strings.Contains(p.name, text) })
}
