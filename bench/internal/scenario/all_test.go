package scenario

import (
	"bytes"
	"context"
	"path/filepath"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/bench/internal/report"
)

// TestAllCommandLine: what "bench all" cannot do it says.
func TestAllCommandLine(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		args []string
		code int
		says string
	}{
		{[]string{"-h"}, 0, "bench/results/tables.md"},
		{[]string{"-x"}, 2, "-x"},
		{[]string{"stray"}, 2, "stray"},
		{[]string{"-quick", "-thorough"}, 2, "choose"},
		{[]string{"-rounds", "0"}, 2, "rounds"},
	} {
		var out, progress bytes.Buffer
		if code := RunAll(t.Context(), c.args, &out, &progress); code != c.code || !strings.Contains(progress.String(), c.says) {
			t.Errorf("%v: exit code %d, says %s", c.args, code, &progress)
		}
	}
}

// TestAllParts: each command takes the flags that it is given, and the document
// of the project has a place for what each writes.
func TestAllParts(t *testing.T) {
	t.Parallel()
	ended, end := context.WithCancel(t.Context())
	end()
	for _, o := range []allOptions{{rounds: 5}, {quick: true}, {rounds: 5, thorough: true}} {
		o.dir, o.doc, o.results, o.systems = "/nonexistent", "/nonexistent", t.TempDir(), "copycat"
		for _, part := range o.parts() {
			var out, progress bytes.Buffer
			if code := allCommands[part[0]](ended, part[1:], &out, &progress); code != 1 { // 2: the flags are wrong
				t.Errorf("bench %v: exit code %d, %s", part, code, &progress)
			}
		}
	}
	err := report.Places(filepath.Join("..", "..", "results", "tables.md"),
		"lan", "curve", "groups", "rate", "idle", "subscribers", "structures", "failover", "recovery", "backpressure", "soak", "limits", "centers", wanPart)
	if err != nil {
		t.Error(err)
	}
}
