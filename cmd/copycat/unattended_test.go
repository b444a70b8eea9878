package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/control/nodestatus"
)

func TestJobsWaitForAStartingNode(t *testing.T) {
	t.Parallel()
	cfg := config(t, "a")
	dir, file := cfg.CopyCatDataDir, filepath.Join(t.TempDir(), "backup")
	jobs := [][]string{{"lock", "-wait", "0", dir, "cron", "--", "go", "version"}, {"backup", "-force", dir, file}}
	for _, job := range jobs { // the first finds an empty directory, and the second that of a stopped node
		said := result(os.Create(filepath.Join(t.TempDir(), "said")))(t)
		read := func() string { return string(result(os.ReadFile(said.Name()))(t)) }
		code := make(chan int, 1)
		go func() { code <- run(t.Context(), job, strings.NewReader(""), said, said) }()
		pollUntil(t, "the job waits", func() bool { return read() != "" })
		cc := start(t, cfg)
		if got := <-code; got != 0 || !strings.HasPrefix(read(), "waiting for a node to start") {
			t.Errorf("copycat %s: exit code %d:\n%s", job[0], got, read())
		}
		cc.Shutdown()
		noError(t, said.Close())
	}
}

func TestWaitForAStartingNodeIsBounded(t *testing.T) {
	t.Parallel()
	_, mistyped := nodestatus.Ask(t.Context(), filepath.Join(t.TempDir(), "none"))
	for _, c := range []struct {
		err         error
		limit, want time.Duration
	}{
		{nodestatus.ErrNotRunning, time.Minute, absentNodeWait},
		{nodestatus.ErrNotRunning, time.Second, time.Second},
		{&nodestatus.StartingError{Stage: "it waits for its peers"}, time.Minute, time.Minute},
		{mistyped, time.Minute, 0},
		{nodestatus.ErrNoAnswer, time.Minute, 0},
		{context.DeadlineExceeded, time.Minute, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			job := &task{flags: new(flag.FlagSet)}
			job.flags.SetOutput(io.Discard)
			began, failure := time.Now(), fmt.Errorf("request: %w", c.err)
			err := job.onceStarted(t.Context(), c.limit, func() error { return failure })
			if took := time.Since(began); err != failure || took != c.want {
				t.Errorf("%v: got %v after %v, want that error after %v", c.err, err, took, c.want)
			}
		})
	}
}
