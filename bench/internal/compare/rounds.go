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
	"sync"
	"syscall"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/report"
)

// defaultSetup is how long a run may take beyond its window and warm-up.
const defaultSetup = 90 * time.Second

// farewell is how long a run may take to end when it is told to.
const farewell = 30 * time.Second

// maxAttempts bounds how often a disturbed run is made.
const maxAttempts = 3

// stagger separates the starts of runs that overlap, so that each probes the disk alone.
const stagger = 2 * time.Second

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

	release   string
	neighbors neighbors // nil: disturbed runs are kept, with a remark
	journal   *journal

	planned, done int
	began         time.Time
	spent         time.Duration // in runs, including those from the journal
}

// turn is the run of one contender in one round.
type turn struct {
	key       runKey
	number    int // among all planned runs
	rounds    int
	contender *report.Contender
	program   string
	args      []string
	limit     time.Duration
	pinned    bool

	attempts int
	result   *report.Result // of the last attempt; nil: it failed
	failure  error
	cpu      time.Duration
	killed   bool    // cpu lacks the nodes, because the process has not waited for them
	others   float64 // cores that other programs used during it
}

// disturbance also covers a run that failed, because other programs may be the cause.
func (t *turn) disturbance(c *report.Case) string {
	if t.result == nil {
		return report.Crowding(t.others)
	}
	return c.Disturbance(t.result)
}

// measure runs a case. A run that fails is part of the result, and no error.
func (r *runner) measure(ctx context.Context, p *preset, systems []string, seconds, warmup float64, rounds int) (report.Case, error) {
	flags := func(warmup float64) []string {
		return slices.Concat(p.flags, []string{"-seconds", number(seconds), "-warmup", number(warmup)})
	}
	c := report.Case{Name: p.name, Measure: cmp.Or(p.kind, report.KindLoad), Flags: flags(warmup), Release: r.release}
	entrants := p.among(systems)
	for _, e := range entrants {
		c.Contenders = append(c.Contenders, report.Contender{Name: e.name, Flags: e.flags, Skipped: r.broken[e.system]})
	}
	limit := time.Duration((seconds+warmup)*float64(time.Second)) + cmp.Or(p.setup, defaultSetup)
	var turns []*turn
	for round := range rounds {
		for i := range entrants {
			at := (i + round) % len(entrants)
			k, system, caseFlags := &c.Contenders[at], entrants[at].system, c.Flags
			if r.done++; k.Skipped != "" {
				continue
			}
			if p.peerWarmup > 0 && !IsCopyCat(system) {
				caseFlags = flags(min(warmup, p.peerWarmup))
			}
			command := strings.Join(slices.Concat([]string{system}, strings.Fields(p.command), caseFlags, k.Flags), " ")
			key := runKey{Case: p.name, System: system, Command: command, Dir: r.dir, Round: round + 1}
			t := &turn{key: key, number: r.done, rounds: rounds, contender: k, limit: limit, pinned: p.pinned}
			t.program, t.args = r.commandLine(p, system, caseFlags, k.Flags)
			turns = append(turns, t)
		}
	}
	if err := r.complete(ctx, &c, turns, max(p.atOnce, 1)); err != nil {
		return c, err
	}
	c.Sum()
	return c, nil
}

// complete runs the turns in batches. After each batch it repeats the turns that have proved to be disturbed.
func (r *runner) complete(ctx context.Context, c *report.Case, turns []*turn, atOnce int) (err error) {
	var begun []*turn
	for batch := range slices.Chunk(turns, atOnce) {
		begun = append(begun, batch...)
		for len(batch) > 0 {
			if err := r.attempt(ctx, c, batch); err != nil {
				return err
			}
			for _, t := range batch {
				collect(t.contender, begun)
			}
			if batch, err = r.awaitRepeats(ctx, c, begun, atOnce); err != nil {
				return err
			}
		}
	}
	return nil
}

// awaitRepeats returns a batch of disturbed turns, once the machine has had time to become quiet.
func (r *runner) awaitRepeats(ctx context.Context, c *report.Case, turns []*turn, atOnce int) (batch []*turn, _ error) {
	if r.neighbors == nil {
		return nil, nil
	}
	for _, t := range turns {
		if t.disturbance(c) == "" || len(batch) == atOnce {
			continue
		}
		why := fmt.Sprintf("%s, round %d: %s", t.contender.Name, t.key.Round, t.disturbance(c))
		if t.attempts == maxAttempts {
			return nil, fmt.Errorf("%s: %w: %s", c.Name, report.ErrDisturbed, why)
		}
		_, _ = fmt.Fprintln(r.stderr, "    waiting to repeat", why)
		batch = append(batch, t)
	}
	if len(batch) > 0 {
		r.neighbors.awaitQuiet(ctx)
	}
	return batch, nil
}

// collect gives a contender the last attempt of each of its turns.
func collect(k *report.Contender, turns []*turn) {
	var runs []report.Result
	var failures []string
	for _, t := range turns {
		switch {
		case t.contender != k:
		case t.result != nil:
			runs = append(runs, *t.result)
		default:
			failures = append(failures, fmt.Sprintf("round %d: %v", t.key.Round, t.failure))
		}
	}
	k.Runs, k.Failed = runs, strings.Join(failures, "; ")
}

// attempt runs those turns of a batch whose results the journal lacks.
func (r *runner) attempt(ctx context.Context, c *report.Case, batch []*turn) error {
	began := time.Now()
	var due []*turn
	for _, t := range batch {
		_, _ = fmt.Fprintf(r.stderr, "run %d of %d, after %v: %s: %s, round %d\n", t.number, r.planned, began.Sub(r.began).Round(time.Second), c.Name, t.contender.Name, t.key.Round)
		if earlier, found := r.journal.take(t.key); found {
			t.result, r.spent = &earlier.Result, r.spent+earlier.Took
			_, _ = fmt.Fprintln(r.stderr, "    measured earlier:", c.Line(t.result))
			continue
		}
		due = append(due, t)
	}
	if len(due) == 0 {
		return nil
	}
	others := r.runWatched(ctx, due)
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("interrupted; what was finished is saved: %w", err)
	}
	took := time.Since(began)
	r.spent += took
	for _, t := range due {
		t.attempts, t.others = t.attempts+1, others
		if t.result == nil {
			_, _ = fmt.Fprintln(r.stderr, "    FAILED:", t.failure)
			continue
		}
		t.result.Run, t.result.Runs, t.result.Command = t.key.Round, t.rounds, t.key.Command
		t.result.CoresOthers = max(t.result.CoresOthers, others)
		_, _ = fmt.Fprintf(r.stderr, "    in %.1f s: %s\n", took.Seconds(), c.Line(t.result))
		if err := r.journal.add(record{Result: *t.result, Key: t.key, Took: took / time.Duration(len(due))}); err != nil {
			return err
		}
	}
	return nil
}

// runWatched runs a batch, and returns the cores that other programs used meanwhile.
func (r *runner) runWatched(ctx context.Context, batch []*turn) (others float64) {
	end := func(time.Duration) float64 { return 0 }
	if r.neighbors != nil {
		end = r.neighbors.watch()
	}
	var running sync.WaitGroup
	for i, t := range batch {
		if i > 0 && cli.Pause(ctx, stagger.Seconds()) != nil {
			break
		}
		running.Go(func() { t.result, t.failure = r.once(ctx, t) })
	}
	running.Wait()
	if len(batch) == 1 && batch[0].killed { // its own nodes would count as others, and it has no figure to spoil
		return 0
	}
	var own time.Duration
	for _, t := range batch {
		own += t.cpu
	}
	return end(own)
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
func (r *runner) once(ctx context.Context, t *turn) (*report.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, t.limit)
	defer cancel()
	file := filepath.Join(r.scratch, fmt.Sprintf("result%d.jsonl", t.number))
	if err := os.Remove(file); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("earlier result: %w", err)
	}
	dir, err := os.MkdirTemp(r.dir, "copycat-compare-") // also what a run leaves behind that was killed goes with it
	if err != nil {
		return nil, fmt.Errorf("directory of a run: %w", err)
	}
	cmd := exec.CommandContext(ctx, t.program, slices.Concat(t.args, []string{"-dir", dir, "-json", file})...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = farewell
	var said bytes.Buffer
	cmd.Stderr = &said
	run := (*exec.Cmd).Run
	if t.pinned {
		run = runPinned
	}
	runErr := errors.Join(run(cmd), ctx.Err())
	if state := cmd.ProcessState; state != nil {
		t.cpu, t.killed = state.UserTime()+state.SystemTime(), !state.Exited()
	}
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
