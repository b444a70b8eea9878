//go:build system

package main

import (
	"os"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/bench/internal/compare"
	"github.com/copycat-replication/copycat/internal/testing/testenv"
)

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "sizes" { // a node
		main()
	}
	os.Exit(testenv.Run(m))
}

func TestSizesReportsEachStep(t *testing.T) {
	var table strings.Builder
	if code := runSizes(t.Context(), []string{"-mb", "1", "-runs", "1", "-dir", t.TempDir()}, &table, t.Output()); code != 0 {
		t.Fatalf("exit code %d", code)
	}
	for _, step := range steps {
		if !strings.Contains(table.String(), "\n"+step) || strings.Contains(table.String(), "0.00 (") {
			t.Errorf("no time for %q:\n%s", step, &table)
		}
	}
}

func TestScenarioFlags(t *testing.T) {
	for _, args := range compare.Arguments("copycatbolt") {
		if err := command().Check(args); err != nil {
			t.Errorf("%v: %v", args, err)
		}
	}
}
