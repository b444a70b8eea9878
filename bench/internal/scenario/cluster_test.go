//go:build system

package scenario

import (
	"bytes"
	"path/filepath"
	"testing"

	"github.com/copycat-replication/copycat/bench/internal/report"
	"github.com/copycat-replication/copycat/bench/internal/smoke"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

func TestClusterOfProcesses(t *testing.T) {
	long.Only(t)
	file, profiles := filepath.Join(t.TempDir(), "results.jsonl"), t.TempDir()
	var out, progress bytes.Buffer
	args := []string{"-blocking", "-structures", "2", "-outstanding", "8", "-seconds", smoke.Window, "-warmup", "0", "-dir", t.TempDir(), "-json", file, "-profiles", profiles}
	if code := RunCluster(t.Context(), args, &out, &progress); code != 0 {
		t.Fatalf("exit code %d\n%s", code, &progress)
	}
	results, err := report.Read[report.Result](file)
	if err != nil || len(results) != 1 {
		t.Fatalf("%d results, %v", len(results), err)
	}
	if r := results[0]; r.Ops == 0 || r.Latency.P50 <= 0 || r.Errors.Any() {
		t.Errorf("%+v", r)
	}
	if written, err := filepath.Glob(filepath.Join(profiles, "*")); err != nil || len(written) != 6 {
		t.Errorf("profiles: %v, %v", written, err)
	}
}
