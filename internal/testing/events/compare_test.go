//go:build system

package main

import (
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/events/table"
)

// writes returns runs with these longest writes, in milliseconds. The last one repeats.
func writes(longest ...time.Duration) sampler {
	return func(n int) (table.Cost, error) {
		return table.Cost{LongestWrite: longest[min(n, len(longest)-1)] * time.Millisecond}, nil
	}
}

func TestOnlyRepeatedRegressionsAreListed(t *testing.T) {
	for _, tc := range []struct {
		name          string
		before, after sampler
		runs          int
		want          string
	}{
		{"better", writes(1200), writes(300), 1, ""},
		{"less than half", writes(1000), writes(1499), 1, ""},
		{"below the floor", writes(10), writes(150), 1, ""},
		{"half", writes(1000), writes(1500), clearRuns, "longest write 1000 -> 1500 ms"},
		{"one slow new run", writes(300), writes(1200, 300), 3, ""},
		{"one quick old run", writes(300, 1200), writes(1200), 3, ""},
		{"worse with outliers", writes(300, 1200, 300), writes(1200, 1200, 300, 1200), maxRuns, "longest write 300 -> 1200 ms"},
	} {
		c, err := compare(tc.before, tc.after)
		if got := strings.Join(c.regressions(), ", "); err != nil || got != tc.want || len(c.after) != tc.runs {
			t.Errorf("%s: got %q after %d runs (%v), want %q after %d", tc.name, got, len(c.after), err, tc.want, tc.runs)
		}
	}
}
