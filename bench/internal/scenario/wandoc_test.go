//go:build system

package scenario

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/report"
	"github.com/copycat-replication/copycat/bench/internal/wan"
)

// wanSample is a run of a case, with its median in milliseconds.
func wanSample(name string, outstanding int, p50 float64) wanResult {
	r := wanResult{Case: name, Leader: "center1", Place: "center1", Nearest: 30_000, Network: &wan.Report{Mode: wan.Namespaces, Congestion: "cubic", LateP99: 100 * time.Microsecond}}
	r.System = ownSystem
	r.Format, r.Command = report.Format, "bench wan -case "+name
	r.Plan = load.Plan{Nodes: 6, Payload: 128, Outstanding: outstanding}
	r.OpsPerSecond, r.Latency.P50, r.Latency.P99 = 100, p50*1e3, 2*p50*1e3
	return r
}

// TestWANDocument: a document gets the newest runs of each case.
func TestWANDocument(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file, doc := filepath.Join(dir, "wan.jsonl"), filepath.Join(dir, "doc.md")
	if err := os.WriteFile(doc, []byte("before\n<!-- results:wan -->\nold\n<!-- end -->\nafter\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	old := wanSample("matrix", 1, 99) // measured anew since
	first := wanSample("matrix", 1, 33)
	old.Run, old.Series, first.Run = 1, time.Unix(1, 0), 2 // the new first run has failed
	for _, r := range []wanResult{old, first, wanSample("matrix", 1000, 36), wanSample(ownCase, 1, 10), wanSample(ownCase, 1, 20)} {
		if err := report.Append(file, r); err != nil {
			t.Fatal(err)
		}
	}
	o := wanOptions{json: file, doc: doc}
	if err := o.document(nil); err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(doc)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"before\n", "after\n", " 33.0 ", " 36.0 ", " 10.0 ", " 40.0 "} {
		if !strings.Contains(string(got), want) {
			t.Errorf("%q is not in\n%s", want, got)
		}
	}
	if bytes.Contains(got, []byte("old")) || bytes.Contains(got, []byte(" 99.0 ")) {
		t.Errorf("document:\n%s", got)
	}
	if err := (&wanOptions{doc: doc}).document(nil); err == nil {
		t.Error("nothing was measured, and it was written")
	}
}

func TestCollapsedStream(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		stream, committed float64
		collapsed         bool
	}{{60e6, 56e6, false}, {10e6, 56e6, true}, {30e6, 56e6, true}, {10e6, 9e6, true}, {0, 9e6, true}} {
		r := wanSample("bandwidth", 1900, 200)
		r.Stream, r.OpsPerSecond = c.stream, c.committed/float64(r.Plan.Payload)
		r.compareWithStream(wan.Link{Rate: 500e6})
		var table, doc strings.Builder
		if err := errors.Join(wanTable(&table, []wanResult{r}), wanMarkdown(&doc, []wanResult{r})); err != nil {
			t.Fatal(err)
		}
		for _, got := range []string{table.String(), doc.String()} {
			if strings.Contains(got, "WARNING") != c.collapsed || strings.Contains(got, " %") == c.collapsed {
				t.Errorf("%+v:\n%s", c, got)
			}
		}
	}
}
