//go:build system

package scenario

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/remote"
	"github.com/copycat-replication/copycat/bench/internal/report"
)

func putAt(at time.Duration, value, failure string) operation {
	return operation{remote.Call{Op: remote.OpPut, Value: value}, remote.Reply{Failure: failure}, at, at + 1}
}

func getAt(at time.Duration, value string) operation {
	return operation{remote.Call{Op: remote.OpGet}, remote.Reply{Value: value}, at, at + 1}
}

func TestCheckLinearizable(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		history []operation
		want    error
	}{
		"current":             {[]operation{getAt(0, ""), putAt(10, "a", ""), getAt(20, "a")}, nil},
		"stale":               {[]operation{putAt(0, "a", ""), putAt(10, "b", ""), getAt(20, "a")}, errNotLinearizable},
		"never written":       {[]operation{getAt(0, "a")}, errNotLinearizable},
		"failed, then lost":   {[]operation{putAt(0, "a", "timeout"), getAt(10, "")}, nil},
		"failed, then seen":   {[]operation{putAt(0, "a", "timeout"), getAt(10, ""), getAt(20, "a")}, nil},
		"failed, seen, again": {[]operation{putAt(0, "a", "timeout"), getAt(10, "a"), getAt(20, "")}, errNotLinearizable},
	} {
		if _, err := checkLinearizable(c.history); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}

func TestLongestPause(t *testing.T) {
	t.Parallel()
	history := []operation{putAt(9, "a", ""), putAt(19, "b", "timeout"), getAt(29, "a"), putAt(39, "c", "")}
	for _, c := range [][3]time.Duration{{0, 50, 30}, {15, 50, 25}, {0, 100, 60}, {50, 70, 20}} {
		if got := longestPause(history, remote.OpPut, c[0], c[1]); got != c[2] {
			t.Errorf("from %d to %d: %d, want %d", c[0], c[1], got, c[2])
		}
	}
}

func TestSiteTable(t *testing.T) {
	t.Parallel()
	run := func(system string, ms float64) wanResult {
		return wanResult{Result: report.Result{System: system, Sites: []siteRow{{Figure: "put", Milliseconds: []float64{ms, 2, 3}}}}, Case: "sites", Checked: 7}
	}
	var out strings.Builder
	if err := siteTable(&out, []wanResult{run("copycat", 30), run("etcd", 50), run("copycat", 34)}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"| put, site 1 | 32.0 ms (30.0 ms to 34.0 ms) | 50.0 ms |", "7 linearizable operations"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in %s", want, &out)
		}
	}
}
