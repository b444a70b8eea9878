package compare

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/report"
)

// defaultSetup is how long a run may take beyond its window and warm-up.
const defaultSetup = 90 * time.Second

// farewell is how long a run may take to end when it is told to.
const farewell = 30 * time.Second

// errRun says that a run brought no result.
var errRun = errors.New("no result")

// runner runs the programs.
type runner struct {
	programs map[string]string // by system
	broken   map[string]string // by system: why there is none
	self     string            // this program
	dir      string            // for the nodes
	scratch  string
	stderr   io.Writer

	planned, done int
	began         time.Time
}

// measure runs a case.
func (r *runner) measure(ctx context.Context, p *preset, systems []string, seconds, warmup float64, rounds int) report.Case {
	c := report.Case{
		Name: p.name, Measure: cmp.Or(p.kind, report.KindLoad),
		Flags: slices.Concat(p.flags, []string{"-seconds", number(seconds), "-warmup", number(warmup)}),
	}
	entrants := p.among(systems)
	for _, e := range entrants {
		c.Contenders = append(c.Contenders, report.Contender{Name: e.name, Flags: e.flags, Skipped: r.broken[e.system]})
	}
	limit := time.Duration((seconds+warmup)*float64(time.Second)) + cmp.Or(p.setup, defaultSetup)
	for round := range rounds {
		for i := range entrants {
			at := (i + round) % len(entrants)
			k, system := &c.Contenders[at], entrants[at].system
			if r.done++; k.Skipped != "" || ctx.Err() != nil {
				continue
			}
			began := time.Now()
			_, _ = fmt.Fprintf(r.stderr, "run %d of %d, after %v: %s: %s, round %d\n", r.done, r.planned, began.Sub(r.began).Round(time.Second), p.name, k.Name, round+1)
			program, args := r.commandLine(p, system, c.Flags, k.Flags)
			result, err := r.once(ctx, program, args, limit)
			if err != nil {
				k.Failed = strings.TrimPrefix(fmt.Sprintf("%s; round %d: %v", k.Failed, round+1, err), "; ")
				_, _ = fmt.Fprintln(r.stderr, "    FAILED:", err)
				continue
			}
			result.Run, result.Runs = round+1, rounds
			result.Command = strings.Join(slices.Concat([]string{system}, strings.Fields(p.command), c.Flags, k.Flags), " ")
			k.Runs = append(k.Runs, *result)
			_, _ = fmt.Fprintf(r.stderr, "    in %.1f s: %s\n", time.Since(began).Seconds(), c.Line(result))
		}
	}
	c.Sum()
	return c
}

// commandLine is the program and the arguments of a run, given the flags of the case and of the contender.
func (r *runner) commandLine(p *preset, system string, flags, own []string) (program string, args []string) {
	if p.command == "" {
		return r.programs[system], slices.Concat(flags, own)
	}
	return r.self, slices.Concat([]string{p.command, "-runs", "1", "-system", r.programs[system], "-system-flags", strings.Join(own, " ")}, flags)
}

func number(f float64) string { return strconv.FormatFloat(f, 'f', -1, 64) }

// once runs a program in a process of its own, whose memory and processor time
// are then the system's.
func (r *runner) once(ctx context.Context, program string, flags []string, limit time.Duration) (*report.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	file := filepath.Join(r.scratch, "result.jsonl")
	if err := os.Remove(file); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("earlier result: %w", err)
	}
	dir, err := os.MkdirTemp(r.dir, "copycat-compare-") // also what a run leaves behind that was killed goes with it
	if err != nil {
		return nil, fmt.Errorf("directory of a run: %w", err)
	}
	cmd := exec.CommandContext(ctx, program, append(flags, "-dir", dir, "-json", file)...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = farewell
	var said bytes.Buffer
	cmd.Stderr = &said
	runErr := errors.Join(cmd.Run(), ctx.Err())
	if err := os.RemoveAll(dir); err != nil {
		return nil, fmt.Errorf("directory of a run: %w", err)
	}
	results, err := report.Read[report.Result](file)
	if errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("%w: %w: %s", errRun, runErr, why(said.String(), dir))
	}
	if err != nil {
		return nil, err
	}
	if len(results) != 1 { // a run with errors in it has a result, which counts them
		return nil, fmt.Errorf("%w: %d results: %s", errRun, len(results), why(said.String(), dir))
	}
	return &results[0], nil
}
