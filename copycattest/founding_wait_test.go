package copycattest_test

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

func TestLongWaitForAFounderIsAWarning(t *testing.T) {
	long.Medium(t)
	var log bytes.Buffer
	founders(t, 3, func(i int, cfg *copycat.Config) {
		if cfg.BootstrapExpect = 3; i == 1 {
			cfg.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		}
	}, func(t *testing.T, c *virtual.Cluster) {
		expectWarnings := func(want int) {
			t.Helper()
			got := 0
			for line := range strings.Lines(log.String()) {
				if strings.Contains(line, "has not started yet") && strings.Contains(line, virtual.Host(3)) {
					got++
				}
			}
			if got != want {
				t.Fatalf("%d warnings name the missing peer, want %d:\n%s", got, want, &log)
			}
		}
		expectAll(t, startApart(c, 0, 5*time.Second, 1, 2), context.DeadlineExceeded)
		expectWarnings(0)
		expectAll(t, startApart(c, 0, 90*time.Second, 1, 2), context.DeadlineExceeded)
		expectWarnings(2)

		log.Reset()
		expectAll(t, startApart(c, 0, time.Minute, 1, 2, 3), nil)
		time.Sleep(2 * time.Minute)
		c.Stop(1)
		if strings.Count(log.String(), "has not started yet") != 1 || !strings.Contains(log.String(), "20s after its start") {
			t.Errorf("a prompt start does not say once what it waits for:\n%s", &log)
		}
	})
}
