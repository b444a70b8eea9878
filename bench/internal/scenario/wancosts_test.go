//go:build system

package scenario

import (
	"bytes"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/bench/internal/report"
	"github.com/copycat-replication/copycat/bench/internal/wan"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// measureWAN runs "bench wan", which must succeed. It returns the results and the standard output.
func measureWAN(t *testing.T, args ...string) ([]wanResult, string) {
	t.Helper()
	return measureSome(t, func(all []wanCase) []wanCase { return all }, args...)
}

// measureSome is measureWAN with other cases than the command line has chosen.
func measureSome(t *testing.T, choose func([]wanCase) []wanCase, args ...string) ([]wanResult, string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "wan.jsonl")
	var out, progress bytes.Buffer
	o, _, done := parseWAN(append(args, "-json", file), &progress)
	if done {
		t.Fatal(&progress)
	}
	o.cases = choose(o.cases)
	if err := o.measure(t.Context(), args, &out, &lockedWriter{w: &progress}); err != nil {
		t.Fatalf("%v\n%s%s", err, &out, &progress)
	}
	results, err := report.Read[wanResult](file)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("\n%s", &out)
	return results, out.String()
}

func TestWANQuick(t *testing.T) {
	long.Only(t)
	needEmulation(t, wan.Proxies)
	results, out := measureWAN(t, "-quick", "-mode", "proxies", "-dir", t.TempDir())
	for _, want := range []string{"put, median, in center3", "get, median, in center1", "changes a second", "pause after", "limit"} {
		if !strings.Contains(out, want) {
			t.Errorf("the table lacks %q", want)
		}
	}
	if strings.Contains(out, " -") || len(results) != 3 {
		t.Errorf("a figure or limit is missing from %d results", len(results))
	}
}

// TestWANCosts checks each figure against what no system can beat.
func TestWANCosts(t *testing.T) {
	long.Only(t)
	for name, plausible := range map[string]func(*wanResult) bool{
		"overwrite":  func(r *wanResult) bool { return r.Traffic.PerByte > 1 && r.Traffic.Bytes > 2*160<<20 },
		"idle":       func(r *wanResult) bool { return r.Traffic.PerMonth > 0 },
		"far-leader": func(r *wanResult) bool { return r.Leader == "center3" && r.Latency.P50 >= 200_000 },
		"restarts":   func(r *wanResult) bool { return r.Silence >= r.Limits.Silence && *r.LeaderChanges > 0 },
		"callers": func(r *wanResult) bool {
			beatsTheLink := func(row siteRow) bool { return row.Milliseconds[2] < 70 }
			return r.Checked == 1260 && len(r.Sites) == 4 && !slices.ContainsFunc(r.Sites, beatsTheLink)
		},
		"import": func(r *wanResult) bool {
			return r.Imported > 0 && r.Imported < importLine/8 && r.Latency.P50 >= 100_000
		},
	} {
		t.Run(name, func(t *testing.T) {
			needEmulation(t, wan.Namespaces)
			results, _ := measureWAN(t, "-case", name, "-seconds", "3", "-warmup", "0.5", "-dir", t.TempDir())
			if r := &results[0]; !plausible(r) {
				t.Errorf("%+v", r)
			}
		})
	}
}

// TestWANLargeState runs the case with a state of 8 MiB, whose snapshots are due after 64 MiB of writes.
func TestWANLargeState(t *testing.T) {
	long.Only(t)
	needEmulation(t, wan.Namespaces)
	const state = 8 << 20
	shrink := func(cases []wanCase) []wanCase {
		cases[0].state = state
		return cases
	}
	results, out := measureSome(t, shrink, "-case", "state-300mb", "-ops", "150", "-dir", t.TempDir())
	perByte, c := results[0].Traffic.PerByte, results[0].Cycle
	if least := 1 + float64(state)/float64(c.Written); perByte < least || perByte > least+0.1 {
		t.Errorf("%.3f WAN bytes per byte, want %.3f and the headers", perByte, least)
	}
	hasLongLog := c.Replayed > c.Written/2 && c.DistantDisk > c.Replayed && c.LargestDisk >= c.DistantDisk
	if !hasLongLog || c.Replay <= 0 || c.Restart < c.Replay || c.RestartCPU <= 0 || !strings.Contains(out, "restart: current after") {
		t.Errorf("%+v", c)
	}
}

func TestCasesOnHosts(t *testing.T) {
	t.Parallel()
	var skipped []string
	for _, c := range wanCases() {
		if c.onHosts(3) != nil {
			skipped = append(skipped, c.name)
		}
	}
	const want = "lossy killed-far cut-off link-cut one-way site-loss overwrite subscribers state-300mb state-channels state-1gb idle import import-full"
	if got := strings.Join(slices.Compact(skipped), " "); got != want {
		t.Errorf("skipped %s, want %s", got, want)
	}
}

func TestEmulationNeedsLinux(t *testing.T) {
	t.Parallel()
	if err := canEmulate("darwin"); err == nil || !strings.Contains(err.Error(), "needs Linux") || !strings.Contains(err.Error(), "-host") {
		t.Errorf("got %v", err)
	}
}
