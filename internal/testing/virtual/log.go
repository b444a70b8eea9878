package virtual

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/node/cluster/names"
)

// The number of log lines that a test prints, without and with -v.
const briefLog, verboseLog = 100, 100_000

// DefaultName is what the schedule and the logs call a machine without a NodeName.
func DefaultName(i int) string { return fmt.Sprint("node ", i) }

func (m *machine) name() string { return cmp.Or(m.config.NodeName, DefaultName(m.index)) }

var defaultNames = regexp.MustCompile(`\bnode \d+\b`)

// Note adds a line to the log, and to the schedule that a failed test prints. A NodeName replaces the words "node N".
func (c *Cluster) Note(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	c.mu.Lock()
	text = defaultNames.ReplaceAllStringFunc(text, func(name string) string {
		if i, err := strconv.Atoi(strings.TrimPrefix(name, "node ")); err == nil && i < len(c.machines) {
			return c.machines[i].name()
		}
		return name
	})
	line := c.stamp(text + "\n")
	c.schedule, c.changed = append(c.schedule, line), time.Now()
	c.mu.Unlock()
	c.write(line)
}

func (c *Cluster) stamp(text string) string {
	return fmt.Sprintf("%9.3fs  %s", time.Since(c.began).Seconds(), text)
}

func (c *Cluster) describeSchedule() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.schedule) == 0 {
		return "no faults were injected"
	}
	return "fault schedule, in virtual time:\n" + strings.Join(c.schedule, "")
}

// annotate adds the node's name to each node ID in a text.
func (c *Cluster) annotate(text string) string {
	return names.Annotate(text, c.nameOf)
}

func (c *Cluster) nameOf(nodeID string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodeIDs[nodeID]
}

func (c *Cluster) write(line string) {
	if !c.silent.Load() {
		_, _ = c.log.Write([]byte(line)) // a lost line fails no test
	}
}

// nodeLog begins each line with the virtual time and the node. It drops what a crashed process logs while it is taken down.
type nodeLog struct {
	c *Cluster
	m *machine
}

// Write implements io.Writer.
func (l nodeLog) Write(line []byte) (int, error) {
	if p := l.c.Process(l.m.index); p == nil || !p.unwinding.Load() {
		l.c.write(l.c.stamp(fmt.Sprintf("node=%q %s", l.m.name(), line)))
	}
	return len(line), nil
}

// shorten drops the attributes that nodeLog's prefix replaces.
func shorten(groups []string, a slog.Attr) slog.Attr {
	if len(groups) == 0 && (a.Key == slog.TimeKey || a.Key == "self") {
		return slog.Attr{}
	}
	return RenamePeer(groups, a)
}

// RenamePeer is a slog ReplaceAttr function that frees the key "node" for the node that logs.
func RenamePeer(_ []string, a slog.Attr) slog.Attr {
	if a.Key == "node" {
		a.Key = "peer"
	}
	return a
}

// logTail keeps the last lines of the log, so that a test can print them after its failure.
type logTail struct {
	mu      sync.Mutex
	lines   [][]byte
	dropped int
}

// Write implements io.Writer.
func (l *logTail) Write(line []byte) (int, error) {
	limit := briefLog
	if testing.Verbose() {
		limit = verboseLog
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.lines) == limit {
		l.lines, l.dropped = l.lines[1:], l.dropped+1
	}
	l.lines = append(l.lines, bytes.Clone(line))
	return len(line), nil
}

func (l *logTail) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	title := "the nodes' logs:"
	if l.dropped > 0 {
		title = fmt.Sprintf("the nodes' logs, without their first %d lines (-v prints up to %d):", l.dropped, verboseLog)
	}
	return title + "\n" + string(bytes.Join(l.lines, nil))
}

// OnError calls report with each error that a running node logs at the level Error, until stop is called.
// It works with any Config.Logger. report must not block.
func (c *Cluster) OnError(report func(node string, err error)) (stop func()) {
	set := func(f func(string, error)) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.onError = f
	}
	set(report)
	return func() { set(nil) }
}

// errorWatch is the slog.Handler behind OnError.
type errorWatch struct {
	c *Cluster
	p *Process
}

func (w errorWatch) Enabled(_ context.Context, level slog.Level) bool {
	return level >= slog.LevelError
}
func (w errorWatch) WithAttrs([]slog.Attr) slog.Handler { return w }
func (w errorWatch) WithGroup(string) slog.Handler      { return w }

func (w errorWatch) Handle(_ context.Context, record slog.Record) error {
	w.c.mu.Lock()
	report, name := w.c.onError, w.c.machines[w.p.Index].name()
	w.c.mu.Unlock()
	for a := range record.Attrs {
		if err, ok := a.Value.Any().(error); ok && report != nil && !w.p.Crashed() {
			report(name, names.AnnotateError(err, w.c.nameOf))
		}
	}
	return nil
}
