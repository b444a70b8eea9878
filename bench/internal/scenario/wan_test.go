//go:build system

package scenario

import (
	"bytes"
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/bench/internal/report"
	"github.com/copycat-replication/copycat/bench/internal/smoke"
	"github.com/copycat-replication/copycat/bench/internal/wan"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// TestWANSmoke measures three nodes in three data centers, each in a process of
// its own, for some seconds, in each way in which this can be emulated here.
func TestWANSmoke(t *testing.T) {
	long.Only(t)
	for _, mode := range []wan.Mode{wan.Namespaces, wan.Proxies} {
		t.Run(string(mode), func(t *testing.T) {
			needEmulation(t, mode)
			file := filepath.Join(t.TempDir(), "wan.jsonl")
			var out, progress bytes.Buffer
			args := []string{"-rtt", "10ms,14ms,20ms", "-nodes", "1", "-seconds", smoke.Window, "-warmup", "0.5", "-outstanding", "64", "-mode", string(mode), "-dir", t.TempDir(), "-json", file}
			if code := RunWAN(t.Context(), args, &out, &progress); code != 0 {
				t.Fatalf("exit code %d\n%s%s", code, &out, &progress)
			}
			results, err := report.Read[wanResult](file)
			if err != nil || len(results) != 1 {
				t.Fatalf("%d results, %v", len(results), err)
			}
			r := results[0]
			if r.Ops == 0 || r.Errors.Any() || r.Latency.P50 < 10_000 || r.Network.Mode != mode || !strings.Contains(out.String(), string(mode)) {
				t.Errorf("result %+v\n%s", r, &out)
			}
			if r.Network.Delivered == 0 || r.Network.LateMax == 0 || r.Emulation == nil { // no timer is exact
				t.Errorf("it does not say how well the network held: %+v", r.Network)
			}
		})
	}
}

// needEmulation skips a test where this machine cannot emulate a network that
// way, and says what it lacks. Any other error is one.
func needEmulation(t *testing.T, mode wan.Mode) {
	t.Helper()
	probe, err := wan.New(wan.Config{Centers: []wan.Center{{Name: "probe", Hosts: 1}}, Mode: mode})
	if errors.Is(err, wan.ErrUnsupported) {
		t.Skipf("not on this machine: %v", err)
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := probe.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestWANCommandLine(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		args []string
		code int
		says string
	}{
		{[]string{"-h"}, 0, "data centers"},
		{[]string{"-case", "none"}, 2, "none"},
		{[]string{"-rtt", "1ms"}, 2, "three"},
		{[]string{"-rtt", "1,2,3"}, 2, "missing unit"},
		{[]string{"-proposer", "4"}, 2, "proposer"},
		{[]string{"-runs", "0"}, 2, "runs"},
		{[]string{"-runs", "-1", "-json", "x", "-doc", "y"}, 2, "runs"},
		{[]string{"-runs", "0", "-json", "/nonexistent", "-doc", "../../results/tables.md"}, 1, "nonexistent"},
		{[]string{"-payload", "1024"}, 2, "payload: need -rtt"},
		{[]string{"-case", "matrix", "-rtt", "1ms,2ms,3ms"}, 2, "case"},
		{[]string{"-system", "zookeeper", "-rtt", "1ms,2ms,3ms"}, 1, "none of copycat, hashiraft, copycatbolt, hashicorp"},
		{[]string{"-system", "etcd", "-doc", "x"}, 2, "doc"},
		{[]string{"-system", "etcd", "-rtt", "1ms,2ms,3ms", "-nodes", "2"}, 2, "nodes"},
		{[]string{"-quick", "-case", "matrix"}, 2, "-quick has its own"},
		{[]string{"-ports", "1,2"}, 2, "ports: need -host"},
		{[]string{"-ports", "1"}, 2, "two different ports"},
		{[]string{"-host", "a=x", "-host", "b=y"}, 2, "need 3 or more"},
		{strings.Fields("-ssh false -host a=x -host b=y -host c=z -loss 0.1"), 2, "loss: is of the emulated network"},
		{strings.Fields("-ssh false -host a=x -host b=y -host b=z -proposer 3"), 2, "2 data centers"},
		{strings.Fields("-ssh false -host a=x -host b=y -host c=z -case cut-off"), 1, "skipped cut-off: it needs a link that can be cut"},
		{strings.Fields("-ssh false -host a=x -host b=y -host c=z"), 1, "log in: exit status 1"},
		{strings.Fields("-regions virginia,ohio"), 2, "need 3 names or more"},
		{[]string{"-regions", ""}, 2, "need 3 names or more"},
		{strings.Fields("-regions virgina,ohio,tokyo"), 2, `did you mean "virginia"?`},
		{strings.Fields("-regions ohio,tokyo,Ohio"), 2, `"Ohio" is repeated`},
		{strings.Fields("-regions virginia,ohio,tokyo -rtt 1ms,2ms,3ms"), 2, "rtt: -regions has its own"},
		{strings.Fields("-regions virginia,ohio,tokyo -payload 9"), 2, "payload: -regions has its own"},
		{strings.Fields("-regions virginia,ohio,tokyo -case matrix"), 2, `"matrix" is not known`},
		{strings.Fields("-regions virginia,ohio,tokyo -case listed -system etcd"), 2, "not known for etcd"},
		{strings.Fields("-regions a,b,tokyo -host a=x -host b=y -host c=z"), 2, `"tokyo" is none of a, b, c`},
		{strings.Fields("-regions a,b,c -host a=x -host b=y -host c=z -host d=w"), 2, "need every data center of -host"},
		{[]string{"stray"}, 2, "stray"},
	} {
		var out, progress bytes.Buffer
		if code := RunWAN(t.Context(), c.args, &out, &progress); code != c.code || !strings.Contains(progress.String(), c.says) {
			t.Errorf("%v: exit code %d, says %s", c.args, code, &progress)
		}
	}
}

// TestWANInterrupted: an interruption ends the command, and not only the case that
// runs: the others each took seconds to fail.
func TestWANInterrupted(t *testing.T) {
	t.Parallel()
	needEmulation(t, wan.Proxies)
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(errors.New("somebody was in a hurry"))
	var out, progress bytes.Buffer
	code := RunWAN(ctx, []string{"-runs", "3", "-rtt", "1ms,1ms,1ms", "-mode", "proxies", "-dir", t.TempDir()}, &out, &progress)
	if code != 1 || strings.Count(progress.String(), "run ") != 1 || !strings.Contains(progress.String(), "in a hurry") {
		t.Errorf("exit code %d, says %s", code, &progress)
	}
}

// TestWANLossNeedsNamespaces: behind proxies a case with losses would have none.
func TestWANLossNeedsNamespaces(t *testing.T) {
	t.Parallel()
	needEmulation(t, wan.Proxies)
	var out, progress bytes.Buffer
	code := RunWAN(t.Context(), []string{"-case", "lossy", "-mode", "proxies", "-dir", t.TempDir()}, &out, &progress)
	if code != 1 || !strings.Contains(progress.String(), errLossless.Error()) || out.Len() > 0 {
		t.Errorf("exit code %d, says %s%s", code, &out, &progress)
	}
}
