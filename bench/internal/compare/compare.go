package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/measure"
	"github.com/copycat-replication/copycat/bench/internal/report"
	"github.com/copycat-replication/copycat/bench/internal/wan"
)

// Run compares as the arguments say, and returns the process's exit code.
func Run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	o, code, done := parse(args, stderr)
	if done {
		return code
	}
	_, err := compare(ctx, o, stdout, stderr)
	return exitCode(err, stderr)
}

func exitCode(err error, stderr io.Writer) int {
	if err != nil {
		_, _ = fmt.Fprintln(stderr, err)
		return 1
	}
	return 0
}

// compare measures the scenarios, and returns those that it finished. A run that fails does not stop the others.
func compare(ctx context.Context, o *options, stdout, stderr io.Writer) (finished []report.Comparison, err error) {
	if why := needNamespaces(); why != nil {
		all := plan(o)
		if o.proxies = true; plan(o) < all {
			_, _ = fmt.Fprintln(stderr, "left out: cases that lose or count packets, or need real TCP:", why)
		}
	}
	if !canPin {
		all := plan(o)
		if o.noAffinity = true; plan(o) < all {
			_, _ = fmt.Fprintln(stderr, "left out: cases that are pinned to one core, which needs Linux")
		}
	}
	saved, err := openResults(o)
	if err != nil {
		return nil, err
	}
	r := &runner{stderr: stderr, planned: plan(o), began: time.Now()}
	if o.publishes() {
		r.neighbors = thisMachine{}
	}
	if r.scratch, err = os.MkdirTemp("", "copycat-compare-"); err != nil {
		return nil, fmt.Errorf("scratch directory: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(r.scratch)) }()
	if err := r.buildAll(ctx, o); err != nil {
		return nil, err
	}
	if o.keepsJournal() {
		if r.journal, err = openJournal(o.json, o.resume, r.programs); err != nil {
			return nil, err
		}
	}
	var failed []error
	for i := range o.scenarios {
		s := &o.scenarios[i]
		c, err := r.scenario(ctx, o, s, stdout, saved.keep)
		if ctx.Err() != nil {
			return finished, errors.Join(append(failed, err)...)
		}
		if err == nil {
			finished = append(finished, *c)
			_, _ = fmt.Fprintf(stderr, "%s took %v\n", s.name, c.Took.Round(time.Second))
			for i := range c.Cases {
				err = errors.Join(err, errors.Join(failures(&c.Cases[i])...))
			}
		}
		if err != nil {
			failed = append(failed, fmt.Errorf("scenario %s: %w", s.name, err))
		}
	}
	return finished, errors.Join(failed...)
}

// needNamespaces says why there are none.
func needNamespaces() error {
	net, err := wan.New(wan.Config{Centers: []wan.Center{{Name: "probe", Hosts: 1}}, Mode: wan.Namespaces})
	if err != nil {
		return err
	}
	return net.Close()
}

// buildAll builds the systems that take part, and notes those that cannot be built.
func (r *runner) buildAll(ctx context.Context, o *options) error {
	root, err := source(ctx)
	if err != nil {
		return err
	}
	if r.release, err = releaseOf(ctx, root); err != nil {
		return err
	}
	if r.self, err = os.Executable(); err != nil {
		return err
	}
	into, err := filepath.Abs(cmp.Or(o.programs, r.scratch))
	if err != nil {
		return err
	}
	r.programs, r.broken = map[string]string{}, map[string]string{}
	for i := range o.scenarios {
		for _, p := range chosen(o, &o.scenarios[i]) {
			for _, e := range p.among(o.systems) {
				if _, tried := r.programs[e.system]; tried {
					continue
				}
				_, _ = fmt.Fprintf(r.stderr, "building %s\n", e.system)
				if r.programs[e.system], err = build(ctx, root, into, e.system, Platform{}); err != nil {
					_, _ = fmt.Fprintln(r.stderr, err)
					r.broken[e.system] = err.Error()
				}
			}
		}
	}
	return nil
}

// failures tells what did not run in each round, or ran with errors. Proposals may fail during a failover.
func failures(c *report.Case) (out []error) {
	for _, k := range c.Contenders {
		why := k.Skipped + k.Failed
		for i := range k.Runs {
			if e := k.Runs[i].Errors; e.Any() && c.Measure != report.KindFailover {
				why = cmp.Or(why, fmt.Sprintf("round %d: %d errors: %s", k.Runs[i].Run, e.Count(), e.First))
			}
		}
		if why != "" {
			out = append(out, fmt.Errorf("%s: %s: %s", c.Name, k.Name, why))
		}
	}
	return out
}

func commandText(command string, args []string) string {
	return strings.Join(append([]string{"go run ./bench", command}, Telling(args)...), " ")
}

// Telling leaves out of a command line what names files: where results went
// says nothing of them, and is different elsewhere.
func Telling(args []string) (out []string) {
	for i := 0; i < len(args); i++ {
		name, _, with := strings.Cut(strings.TrimLeft(args[i], "-"), "=")
		if strings.HasPrefix(args[i], "-") && slices.Contains([]string{"dir", "json", "doc", "plots", "programs", "results"}, name) {
			if !with {
				i++ // its value
			}
			continue
		}
		if strings.Contains(args[i], " ") {
			out = append(out, strconv.Quote(args[i]))
			continue
		}
		out = append(out, args[i])
	}
	return out
}

// plan counts the runs.
func plan(o *options) (n int) {
	for i := range o.scenarios {
		for _, p := range chosen(o, &o.scenarios[i]) {
			n += o.rounds * len(p.among(o.systems))
		}
	}
	return n
}

// chosen are the cases of a scenario that are run: some system takes part in them.
func chosen(o *options, s *scenario) (out []preset) {
	for _, p := range s.cases {
		if len(p.among(o.systems)) > 0 && o.takes(&p) {
			out = append(out, p)
		}
	}
	return out
}

// scenario runs the cases of one, and keeps what there is after each of them. Published tables are replaced only
// by a whole scenario; until then, the journal has the runs.
func (r *runner) scenario(ctx context.Context, o *options, s *scenario, stdout io.Writer, keep func(report.Comparison) error) (_ *report.Comparison, err error) {
	c := report.Comparison{Format: report.Format, Scenario: s.name, About: s.about, Began: time.Now().UTC(), Rounds: o.rounds, Command: o.command}
	r.dir = cmp.Or(s.dir, o.dir)
	if c.Machine, err = measure.ReadMachine(r.dir); err != nil {
		return nil, err
	}
	cases, spentBefore := chosen(o, s), r.spent
	for _, p := range cases {
		seconds, warmup := o.lengths(s, &p)
		k, err := r.measure(ctx, &p, o.systems, seconds, warmup, c.Rounds)
		err = cmp.Or(err, ctx.Err()) // an interruption makes builds and runs fail, which is no result
		if err != nil && r.journal != nil {
			err = fmt.Errorf("%w; continue with -resume", err)
		}
		if err != nil {
			return nil, err
		}
		c.Cases, c.Took = append(c.Cases, k), r.spent-spentBefore
		_, err = io.WriteString(stdout, k.Markdown())
		if !o.publishes() || len(c.Cases) == len(cases) {
			err = errors.Join(err, keep(c))
		}
		if err != nil {
			return nil, err
		}
	}
	return &c, nil
}
