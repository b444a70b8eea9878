package main

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/testenv"
)

var stateMiB = flag.Int("state-mib", 1024, "size of the state in TestRestartReadsOnlyTheLogTail")

const childDir = "DURABLE_TEST_CHILD_DIR"

func TestMain(m *testing.M) {
	dir := os.Getenv(childDir)
	if dir == "" {
		os.Exit(testenv.Run(m))
	}
	j, err := openJournal(filepath.Join(dir, "journal.db"))
	if err == nil {
		err = run(context.Background(), config(dir), neverRestored{j}, os.Stdin, os.Stdout)
	}
	log.Fatalf("the child was not killed: %v", err)
}

// neverRestored is the only copy of its journal, so it is never behind a snapshot.
type neverRestored struct{ journal }

func (neverRestored) Restore(io.Reader) error { panic("Restore was called") }

// neverCaptured is a copy that resumes while no snapshot is due.
type neverCaptured struct {
	neverRestored
	t *testing.T
}

func (n neverCaptured) Capture() (func(io.Writer) error, error) {
	n.t.Error("Capture was called")
	return n.journal.Capture()
}

func config(dir string) *copycat.Config {
	cfg := copycat.DefaultConfig()
	cfg.CopyCatPort, cfg.GossipPort, cfg.Profile = 0, 0, copycat.Local
	cfg.CopyCatDataDir, cfg.SnapshotEntries = filepath.Join(dir, "node"), 2
	cfg.Logger = slog.New(slog.DiscardHandler)
	return cfg
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, dir string) journal {
	j, err := openJournal(filepath.Join(dir, "journal.db"))
	check(t, err)
	t.Cleanup(func() { check(t, j.db.Close()) })
	return j
}

func start(t *testing.T, cfg *copycat.Config) copycat.CopyCat {
	cc, err := copycat.NewCopyCat(cfg)
	check(t, err)
	t.Cleanup(cc.Shutdown)
	return cc
}

func subscribe(t *testing.T, cc copycat.CopyCat, m copycat.StateMachine) *copycat.Subscription {
	sub, err := cc.Subscribe(journalID, m)
	check(t, err)
	check(t, sub.ReadBarrier(t.Context()))
	return sub
}

func awaitStatus(t *testing.T, cc copycat.CopyCat, what string, holds func(copycat.StructureStatus) bool) {
	t.Helper()
	for tick, limit := time.Tick(10*time.Millisecond), time.Now().Add(5*time.Minute); ; <-tick {
		if st, _ := cc.DataStructureStatus(journalID); holds(st) {
			return
		} else if time.Now().After(limit) {
			t.Fatalf("waiting for %s: %+v", what, st)
		}
	}
}

func linesOf(t *testing.T, j journal) (lines []string) {
	check(t, j.db.View(func(tx *bolt.Tx) error {
		return tx.Bucket(linesBucket).ForEach(func(_, line []byte) error {
			lines = append(lines, string(line))
			return nil
		})
	}))
	return lines
}

// runUntilKilled feeds unique lines to a child, kills it some time after its first answer, and returns its answers.
func runUntilKilled(t *testing.T, dir string, round int, lifetime time.Duration) (answers []string) {
	cmd := exec.CommandContext(t.Context(), os.Args[0])
	cmd.Env, cmd.Stderr = append(os.Environ(), childDir+"="+dir), t.Output()
	in, err := cmd.StdinPipe()
	check(t, err)
	out, err := cmd.StdoutPipe()
	check(t, err)
	check(t, cmd.Start())
	var feeding sync.WaitGroup
	defer feeding.Wait()
	feeding.Go(func() {
		for i := 0; ; i++ {
			if _, err := fmt.Fprintf(in, "%d-%d\n", round, i); err != nil {
				return
			}
		}
	})
	killed := make(chan struct{})
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if answers = append(answers, lines.Text()); len(answers) == 1 {
			time.AfterFunc(lifetime, func() {
				close(killed)
				_ = cmd.Process.Kill() // fails only if the child has ended, which is reported below
			})
		}
	}
	err = cmd.Wait()
	select {
	case <-killed:
	default:
		t.Fatalf("round %d: the child ended by itself: %v", round, err)
	}
	return answers
}

func TestEachEffectOnceUnderSIGKILL(t *testing.T) {
	dir := t.TempDir()
	var answers []string
	for round := range long.Size(3, 25) {
		answers = append(answers, runUntilKilled(t, dir, round, time.Duration(round*round*13%900)*time.Millisecond)...)
	}
	j, fresh := open(t, dir), open(t, t.TempDir())
	cc := start(t, config(dir))
	subscribe(t, cc, neverRestored{j})
	lines := linesOf(t, j)
	stored := make(map[string]bool)
	for i, line := range lines {
		stored[fmt.Sprintf("%d %q", i+1, line)] = true
	}
	for _, answer := range answers {
		if !stored[answer] {
			t.Fatalf("%s was acknowledged and is not stored", answer)
		}
	}
	if distinct := len(slices.Compact(slices.Sorted(slices.Values(lines)))); distinct != len(lines) {
		t.Fatalf("%d lines, of which %d are distinct", len(lines), distinct)
	}
	awaitStatus(t, cc, fmt.Sprintf("%d commits and a snapshot", len(lines)), func(st copycat.StructureStatus) bool {
		return st.Commits == uint64(len(lines)) && st.Snapshot > 0
	})
	subscribe(t, cc, fresh)
	if !slices.Equal(linesOf(t, fresh), lines) {
		t.Fatal("a copy that was restored from the snapshot differs")
	}
	t.Logf("%d lines, %d acknowledged", len(lines), len(answers))
}

// bytesRead counts what this process has read through system calls, which is how CopyCat reads
// snapshots and log segments.
func bytesRead(t *testing.T) (n int) {
	data, err := os.ReadFile("/proc/self/io")
	if err != nil {
		t.Skipf("no I/O counters: %v", err)
	}
	_, err = fmt.Sscanf(string(data), "rchar: %d", &n)
	check(t, err)
	return n
}

// awaitIdleDisk returns bytesRead once that stands still. After a start, the node frees old log segments in the
// background, and the counter is that of the whole process.
func awaitIdleDisk(t *testing.T, cc copycat.CopyCat) int {
	const ownReads = 64 << 10 // of the counter itself
	read, since := bytesRead(t), time.Now()
	awaitStatus(t, cc, "an idle disk", func(copycat.StructureStatus) bool {
		if now := bytesRead(t); now-read > ownReads {
			read, since = now, time.Now()
		}
		return time.Since(since) > time.Second
	})
	return bytesRead(t)
}

func TestRestartReadsOnlyTheLogTail(t *testing.T) {
	long.Only(t)
	bytesRead(t)
	const lineSize, tailLines = 256 << 10, 8
	dir, lines := t.TempDir(), uint64(*stateMiB<<20/lineSize)
	cfg := config(dir)
	cfg.SnapshotEntries, cfg.SnapshotBytes = lines, 1<<40
	j := open(t, dir)
	cc := start(t, cfg)
	sub := subscribe(t, cc, j)
	send := func(n uint64) {
		for range n {
			line := make([]byte, lineSize)
			_, err := rand.Read(line) // incompressible
			check(t, err)
			check(t, sub.Send(t.Context(), line))
		}
	}
	send(lines)
	awaitStatus(t, cc, "compaction", func(st copycat.StructureStatus) bool { return st.Snapshot == lines && logBytes(t, cc) <= retainedLog })
	send(tailLines)
	check(t, sub.Unsubscribe(t.Context()))
	cc.Shutdown()
	check(t, j.db.Close())

	before := bytesRead(t)
	j = open(t, dir)
	cc = start(t, cfg)
	byNode := bytesRead(t) - before
	opened := awaitIdleDisk(t, cc)
	number, err := subscribe(t, cc, neverCaptured{neverRestored{j}, t}).Propose(t.Context(), []byte("next"))
	check(t, err)
	byResume := bytesRead(t) - opened
	t.Logf("%d MiB of state: the node read %d KiB to start, and %d KiB to resume", *stateMiB, byNode>>10, byResume>>10)
	if number != lines+tailLines+1 {
		t.Errorf("the next line has number %d, want %d", number, lines+tailLines+1)
	}
	if byNode > retainedLog+segmentSize || byResume > 4*tailLines*lineSize {
		t.Error("the restart read more than the log's tail")
	}
}

// After a snapshot a node keeps 128 MiB of log, in whole segments, and checks them when it starts.
// That does not depend on the size of the state.
const (
	segmentSize = 64 << 20
	retainedLog = 4 * segmentSize
)

func logBytes(t *testing.T, cc copycat.CopyCat) (n float64) {
	var metrics strings.Builder
	check(t, cc.WriteMetrics(&metrics))
	_, value, _ := strings.Cut(metrics.String(), "\ncopycat_log_bytes ")
	_, err := fmt.Sscan(value, &n)
	check(t, err)
	return n
}

func TestJournalFollowsAnUndo(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	j, cc := open(t, dir), start(t, config(dir))
	kept, err := keepSubscribed(ctx, cc, j)
	check(t, err)
	add := func(line string) {
		sub, err := kept.Get(ctx)
		check(t, err)
		_, err = sub.Propose(ctx, []byte(line))
		check(t, err)
	}
	add("good")
	var backup bytes.Buffer
	_, err = copycat.Backup(ctx, cc, &backup, copycat.BackupOptions{})
	check(t, err)
	add("bad")
	_, err = copycat.ReplaceStructure(ctx, cc, &backup, journalID, copycat.RestoreOptions{})
	check(t, err)
	add("later")
	check(t, kept.Close(ctx))
	if lines := linesOf(t, j); len(lines) != 2 || !strings.Contains(lines[0], "good") || !strings.Contains(lines[1], "later") {
		t.Errorf("the journal has %q", lines)
	}
}
