//go:build system

package compare

import (
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/bench/internal/report"
)

func TestTailPinsOnlyItsPinnedCase(t *testing.T) {
	t.Parallel()
	if runtime.NumCPU() == 1 {
		t.Skip("with one CPU, every process is pinned")
	}
	dir := t.TempDir()
	// nproc counts the CPUs in its affinity mask, unless OpenMP's variables override that.
	const countCPUs = `env -u OMP_NUM_THREADS -u OMP_THREAD_LIMIT nproc >> "${0%/*}/cpus"`
	programs := map[string]string{copycat: fake(t, dir, copycat, 1, countCPUs), etcd: fake(t, dir, etcd, 1, countCPUs)}
	run := func(args ...string) *report.Comparison {
		o, _, _ := parse(append([]string{"-scenario", "tail", "-rounds", "1", "-dir", dir}, args...), t.Output())
		j, err := openJournal(filepath.Join(dir, resultsFile), true, programs)
		if err != nil {
			t.Fatal(err)
		}
		r := &runner{programs: programs, scratch: dir, stderr: t.Output(), journal: j}
		c, err := r.scenario(t.Context(), o, &o.scenarios[0], io.Discard, func(report.Comparison) error { return nil })
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	run("-match", "pinned")
	c := run() // resumes, so only the unpinned case is left

	seen, err := os.ReadFile(filepath.Join(dir, "cpus"))
	all := strconv.Itoa(runtime.NumCPU())
	if want := []string{"1", "1", all, all}; err != nil || !slices.Equal(strings.Fields(string(seen)), want) {
		t.Errorf("the runs had %q CPUs, want %v; error %v", seen, want, err)
	}
	if c.Machine.Cores != runtime.NumCPU() {
		t.Errorf("the hardware line has %d cores, want %s", c.Machine.Cores, all)
	}
	for i, pinned := range []bool{false, true} {
		if table := c.Cases[i].Markdown(); strings.Contains(table, "pinned") != pinned || len(failures(&c.Cases[i])) > 0 {
			t.Errorf("pinned is %t, and the table is %s", pinned, table)
		}
	}
}
