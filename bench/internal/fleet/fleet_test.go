//go:build system

package fleet

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/bench/internal/remote"
	"github.com/copycat-replication/copycat/bench/internal/report"
	"github.com/copycat-replication/copycat/internal/testing/leaks"
)

// TestMain also serves as a node's process, because the command starts its own executable.
func TestMain(m *testing.M) {
	if os.Getenv(remote.Variable) != "" {
		os.Exit(Run(context.Background(), os.Args[2:], os.Stdout, os.Stderr))
	}
	os.Exit(leaks.Run(m))
}

func TestFleetMeasuresEveryFigure(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "results.jsonl")
	var table bytes.Buffer
	if code := Run(t.Context(), []string{"-pods", "2", "-warmup", "0", "-seconds", "1", "-dir", dir, "-json", file}, &table, os.Stderr); code != 0 {
		t.Fatalf("exit code %d", code)
	}
	results, err := report.Read[report.Result](file)
	if err != nil || len(results) != 1 || len(results[0].Fleets) != 1 {
		t.Fatalf("results: %+v, %v", results, err)
	}
	fleet := results[0].Fleets[0]
	for _, n := range []report.FleetNode{fleet.Pod, fleet.Storage} {
		lacksMemory := n.Memory == 0 && runtime.GOOS == "linux"
		if n.Sockets == 0 || n.Sent == 0 || n.Join == 0 || n.Leave == 0 || lacksMemory {
			t.Errorf("a figure is missing: %+v", n)
		}
	}
	if !strings.Contains(table.String(), "storage node: sockets, 2 pods") {
		t.Errorf("table:\n%s", &table)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 1 {
		t.Errorf("left in the directory: %v, %v", left, err)
	}
}

func TestFleetRefusesBadFlags(t *testing.T) {
	for _, args := range [][]string{{"-pods", "12,many"}, {"-pods", "0"}, {"-seconds", "0"}} {
		var said bytes.Buffer
		if code := Run(t.Context(), args, &said, &said); code != 2 || !strings.Contains(said.String(), args[0]) {
			t.Errorf("%v: exit code %d: %s", args, code, &said)
		}
	}
}
