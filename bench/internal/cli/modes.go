package cli

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/measure"
	"github.com/copycat-replication/copycat/bench/internal/report"
)

// What -measure may be.
const (
	modeLoad     = "load"
	modeIdle     = "idle"
	modeRecovery = "recovery"
	modeDisk     = "disk"
)

const modeUsage = `what is measured, one of these ` + "`words`" + `:
load      operations under a steady load
idle      structures that nothing is proposed to: -warmup seconds after they were
          created, the CPU time and traffic of -seconds, and the memory; then -wake of them
          are proposed to; then all nodes are closed and opened again
recovery  -fill bytes are proposed and all nodes closed; how long they take from
          the start until each has applied a new commit
disk      one change is committed; the disk use of a running node -seconds later`

// measurement is one run in a directory of its own.
type measurement struct {
	command *Command
	o       *options
	dir     string
	result  *report.Result
	window  window
}

func (m *measurement) open(ctx context.Context, l *load.Load) (load.System, error) {
	sys, err := m.command.Open(ctx, m.dir, l)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", m.command.Name, err)
	}
	return sys, nil
}

// close closes the system after something that may have failed, which then tells more
// than what fails here.
func (m *measurement) close(sys load.System, failed error) error {
	if err := sys.Close(); err != nil && failed == nil {
		return fmt.Errorf("close %s: %w", m.command.Name, err)
	}
	return failed
}

// load measures a steady load.
func (m *measurement) load(ctx context.Context) error {
	l := load.New(m.o.plan)
	sys, err := m.open(ctx, l)
	if err != nil {
		return err
	}
	hooks := load.Hooks{Start: m.window.start, Progress: m.window.progress, End: m.window.end}
	err = l.Run(ctx, sys, hooks)
	m.window.profiles.stop() // where the window did not end by itself
	if err = errors.Join(m.close(sys, err), m.window.profiles.err); err != nil {
		return err
	}
	w := &m.window
	m.result.Add(l.Outcome(), w.after.Since(w.before), w.after.At.Sub(w.before.At), w.peak)
	m.result.Samples = w.samples
	return nil
}

// disk measures the files of nodes that hold one change.
func (m *measurement) disk(ctx context.Context) error {
	m.o.plan.Outstanding = 1
	l := load.New(m.o.plan)
	sys, err := m.open(ctx, l)
	if err != nil {
		return err
	}
	// The pause lets nodes reserve space in the background.
	err = errors.Join(l.Fill(ctx, sys, 1), Pause(ctx, m.o.plan.Seconds))
	size, sizeErr := measure.DiskUse(m.dir)
	if err := m.close(sys, errors.Join(err, sizeErr)); err != nil {
		return err
	}
	m.result.Plan, m.result.NodeDisk, m.result.Errors = m.o.plan, size/int64(m.o.plan.Nodes), report.ErrorsOf(l.Outcome())
	return nil
}

// idle measures what structures cost that are not used.
func (m *measurement) idle(ctx context.Context) error {
	l := load.New(m.o.plan)
	var empty measure.Usage
	var goroutines int
	ready := time.Now()
	l.OnNodesReady(func() {
		debug.FreeOSMemory()
		empty, goroutines = measure.Read(), runtime.NumGoroutine()
		ready = time.Now()
	})
	sys, err := m.open(ctx, l)
	if err != nil {
		return err
	}
	idle := &report.Idle{Create: time.Since(ready).Seconds()}
	err = Pause(ctx, m.o.plan.Warmup)
	m.window.start()
	if err == nil {
		err = Pause(ctx, m.o.plan.Seconds)
	}
	m.window.end()
	debug.FreeOSMemory()
	full := measure.Read()
	replicas := float64(m.o.plan.Structures * m.o.plan.Nodes)
	used := m.window.after.Since(m.window.before)
	seconds := m.window.after.At.Sub(m.window.before.At).Seconds()
	idle.CPU, idle.Sent = used.CPU().Seconds()/seconds*100, float64(used.Sent)/seconds
	idle.Memory = float64(int64(full.Memory)-int64(empty.Memory)) / replicas
	idle.Goroutines = float64(runtime.NumGoroutine()-goroutines) / replicas
	_, _ = fmt.Fprintf(m.window.stderr, "idle: %.2f %% of a core, %.0f bytes sent a second, %.0f bytes a replica\nmemory: %s\n",
		idle.CPU, idle.Sent, idle.Memory, measure.DescribeMemory())
	if err == nil {
		err = m.wake(ctx, l, sys, idle)
	}
	if err := m.close(sys, err); err != nil {
		return err
	}
	fmt.Fprintf(m.window.stderr, "opening again\n")
	again := load.New(m.o.plan)
	again.Continue(l)
	reopened := time.Now()
	err = m.window.profiles.during(m.o.openProfile, func() error {
		sys, err = m.open(ctx, again)
		return err
	})
	if err != nil {
		return err
	}
	idle.Reopen = time.Since(reopened).Seconds()
	m.result.Idle = idle
	m.result.AddUsage(used, m.window.after.At.Sub(m.window.before.At), m.window.peak)
	return errors.Join(m.close(sys, nil), m.window.profiles.err)
}

// wake measures how much longer a proposal takes to a structure that was idle. Where
// nobody can propose it measures nothing.
func (m *measurement) wake(ctx context.Context, l *load.Load, sys load.System, idle *report.Idle) error {
	if m.o.wake == 0 {
		return nil
	}
	fmt.Fprintf(m.window.stderr, "waking\n")
	w, err := l.Wake(ctx, sys, m.o.wake)
	switch {
	case errors.Is(err, load.ErrUnsupported):
		return nil
	case err != nil:
		return err
	}
	idle.Woken, idle.Awake = medianMicros(w.First), medianMicros(w.Next)
	return nil
}

func medianMicros(all []time.Duration) float64 {
	slices.Sort(all)
	return float64(all[len(all)/2].Nanoseconds()) / 1000
}

// Pause waits, and returns early with the context's cause.
func Pause(ctx context.Context, seconds float64) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(time.Duration(seconds * float64(time.Second))):
		return nil
	}
}

// recovery measures how long nodes take to come back with much to read.
func (m *measurement) recovery(ctx context.Context) error {
	l := load.New(m.o.plan)
	sys, err := m.open(ctx, l)
	if err != nil {
		return err
	}
	began := time.Now()
	err = l.Fill(ctx, sys, uint64(m.o.fill)/uint64(m.o.plan.Payload))
	filled := time.Since(began)
	if err == nil && m.o.plan.State > 0 {
		err = m.awaitSnapshots(ctx, sys)
	}
	if err := m.close(sys, err); err != nil {
		return err
	}
	if o := l.Outcome(); o.Errors() > 0 {
		return fmt.Errorf("fill: %d failed, %d out of order: %w", o.Failed, o.Broken, o.FirstError)
	}
	size, err := measure.DiskUse(m.dir)
	if err != nil {
		return err
	}
	debug.FreeOSMemory()
	measure.ResetPeak()
	fmt.Fprintf(m.window.stderr, "filled in %.1f s, %d MB on disk; opening again\n", filled.Seconds(), size>>20)

	plan := m.o.plan
	plan.Outstanding, plan.Warmup = 1, 0
	again := load.New(plan)
	again.Continue(l)
	err = m.window.profiles.during(m.o.openProfile, func() error {
		sys, err = m.open(ctx, again)
		return err
	})
	if err != nil {
		return err
	}
	opened := again.Age()
	err = again.Run(ctx, sys, load.Hooks{Start: m.window.start, Progress: m.window.progress, End: m.window.end})
	m.window.peak = measure.PeakMemory() // the window may end long before the first commit
	if err := m.close(sys, err); err != nil {
		return err
	}
	o := again.Outcome()
	w := &m.window
	m.result.Add(o, w.after.Since(w.before), w.after.At.Sub(w.before.At), w.peak)
	m.result.Recovery = &report.Recovery{Filled: m.o.fill, Disk: size, Fill: filled.Seconds(), Open: opened.Seconds(), FirstCommit: o.First.Seconds()}
	return nil
}

const (
	// snapshotPatience bounds the wait for the snapshots of a state on all nodes.
	snapshotPatience = 5 * time.Minute
	snapshotLook     = time.Second
)

var errNoSnapshot = errors.New("not every node has a snapshot")

// awaitSnapshots waits until every node has a snapshot of the state: what is
// closed before that comes back with its log alone.
func (m *measurement) awaitSnapshots(ctx context.Context, sys load.System) error {
	began, last := time.Now(), int64(-1)
	for time.Since(began) < snapshotPatience {
		if k, ok := sys.(load.Keeper); ok {
			if k.Kept(0) {
				return nil
			}
		} else { // they are there when they take their room, and nothing grows any more
			size, err := measure.DiskUse(m.dir)
			if err != nil {
				return err
			}
			if size >= int64(m.o.plan.Nodes)*m.o.plan.State && size == last {
				return nil
			}
			last = size
		}
		fmt.Fprintf(m.window.stderr, "%5.0f s  waiting for snapshots\n", time.Since(began).Seconds())
		if err := Pause(ctx, snapshotLook.Seconds()); err != nil {
			return err
		}
	}
	return fmt.Errorf("%w of %d bytes after %v", errNoSnapshot, m.o.plan.State, snapshotPatience)
}
