package main

import (
	"bytes"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/copycat-replication/copycat/bench/internal/remote"
	"github.com/copycat-replication/copycat/bench/internal/report"
	"github.com/copycat-replication/copycat/bench/internal/scenario"
)

// TestMain also serves as a node's process.
func TestMain(m *testing.M) {
	if os.Getenv(remote.Variable) != "" {
		os.Exit(command().Main())
	}
	m.Run()
}

// Both systems get a next leader after each fault. A run fails if the next leader lacks a command.
func TestTakeover(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for name, system := range map[string]string{"hashiraft": self, "hashicorp": "hashicorp"} {
		for _, fault := range []string{"kill", "pause"} {
			t.Run(name+"/"+fault, func(t *testing.T) {
				if fault == "pause" && runtime.GOOS == "windows" {
					t.Skip("Windows has no SIGSTOP")
				}
				file := filepath.Join(t.TempDir(), "results.jsonl")
				args := []string{"-system", system, "-fault", fault, "-runs", "1", "-warmup", "0.5", "-dir", t.TempDir(), "-json", file}
				var out bytes.Buffer
				if code := scenario.RunTakeover(t.Context(), args, &out, t.Output()); code != 0 {
					t.Fatalf("exit code %d", code)
				}
				results, err := report.Read[report.Result](file)
				if err != nil || len(results) != 1 || results[0].Takeover <= 0 {
					t.Fatalf("results %+v, %v", results, err)
				}
				t.Log(&out)
			})
		}
	}
}
