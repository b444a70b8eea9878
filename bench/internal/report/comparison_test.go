//go:build system

package report

import (
	"bytes"
	"encoding/xml"
	"errors"
	"io"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/measure"
)

// comparison has a first contender with a rate of 2,000, 3,000 and 4,000.
func comparison() Comparison {
	base := []Result{sample(1, 2000), sample(2, 3000), sample(3, 4000)}
	c := Case{Name: "row", Flags: []string{"-outstanding", "256"}, Measure: "load", Contenders: []Contender{
		{Name: "copycat", Runs: base},
		{Name: "copycat, two detached", Flags: []string{"-subscribers", "1"}, Runs: []Result{sample(1, 9000), sample(2, 9000), sample(3, 9000)}},
		{Name: "slow", Runs: []Result{sample(1, 500), sample(3, 500)}, Failed: "round 2: it\nbroke"},
		{Name: "fast", Runs: []Result{sample(1, 4000), sample(2, 4000), sample(3, 4100)}},
		{Name: "absent", Skipped: "build absent: no such module"},
	}}
	c.Sum()
	return Comparison{
		Format: Format, Scenario: "lan", About: "What it is about.", Command: "go run ./bench compare", Began: time.Unix(1700000000, 0).UTC(), Rounds: 3,
		Machine: measure.Machine{Cores: 2, GoVersion: "go1", System: "linux/amd64", SyncP50: 85, SyncMax: 120, DiskRate: 500 << 20, Processor: "sample"}, Cases: []Case{c},
	}
}

func TestSum(t *testing.T) {
	t.Parallel()
	c := comparison().Cases[0]
	key := rate.Key
	for i, want := range []Summary{{3000, 2000, 4000}, {9000, 9000, 9000}, {500, 500, 500}, {4000, 4000, 4100}} {
		if got := c.Contenders[i].Summary[key]; got != want {
			t.Errorf("%s: %+v, want %+v", c.Contenders[i].Name, got, want)
		}
	}
	if c.Contenders[0].Ratio[key] != (Summary{}) || c.Contenders[4].Summary != nil {
		t.Errorf("the first has a ratio to itself, or the absent one has figures: %+v", c)
	}
	// The range is of rounds 1 and 3 alone: 2,000 and 4,000 through 500.
	if got := c.Contenders[2].Ratio[key]; got != (Summary{6, 4, 8}) {
		t.Errorf("ratio to the slow one: %+v", got)
	}
	if got := c.Contenders[3].Ratio[key]; got != (Summary{0.75, 0.5, 4000.0 / 4100}) {
		t.Errorf("ratio to the fast one: %+v", got)
	}
	if _, compared := c.Contenders[3].Ratio[disk.Key]; compared {
		t.Error("the disk's figures are compared")
	}
}

// TestPairedNeedsFigures: a round in which one of both measured nothing has no ratio.
func TestPairedNeedsFigures(t *testing.T) {
	t.Parallel()
	a, b := []Result{sample(1, 100), sample(2, 100)}, []Result{sample(1, 0), sample(2, 50)}
	if got := paired(rate, a, b); !reflect.DeepEqual(got, []float64{2}) {
		t.Errorf("ratios %v", got)
	}
}

func TestSummarize(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		of   []float64
		want Summary
	}{
		{nil, Summary{}},
		{[]float64{7}, Summary{7, 7, 7}},
		{[]float64{3, 1, 2}, Summary{2, 1, 3}},
		{[]float64{4, 1, 3, 2}, Summary{2.5, 1, 4}},
	} {
		given := append([]float64(nil), c.of...)
		if got := SummaryOf(c.of); got != c.want || !reflect.DeepEqual(given, c.of) {
			t.Errorf("%v: %+v", given, got)
		}
	}
}

func TestComparisonsComeBack(t *testing.T) {
	t.Parallel()
	all := []Comparison{comparison()}
	var data bytes.Buffer
	if err := WriteComparisons(&data, all); err != nil {
		t.Fatal(err)
	}
	back, err := ReadComparisons(&data)
	if err != nil || !reflect.DeepEqual(back, all) {
		t.Errorf("%v: it did not come back as it was", err)
	}
	if _, err := ReadComparisons(strings.NewReader(`[{"format": 99}]`)); err == nil {
		t.Error("a newer format was read")
	}
}

// expectText ignores the padding of tables.
func expectText(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(strings.Join(strings.Fields(text), " "), part) {
			t.Errorf("no %q in\n%s", part, text)
		}
	}
}

// The best peer is no variant of the first contender, a loss is bold, and nothing that went wrong is hidden.
func TestMarkdown(t *testing.T) {
	t.Parallel()
	c := comparison()
	c.Cases[0].Contenders[3].Runs[1].Machine.DiskRate = 1 << 20
	var doc strings.Builder
	if err := Markdown(&doc, &c); err != nil {
		t.Fatal(err)
	}
	expectText(t, doc.String(),
		"by `go run ./bench compare`: 3 rounds",
		"| op/s | 3,000 (2,000 to 4,000) | 9,000 | 500 | 4,000 (4,000 to 4,100) | failed | **0.75 (0.50 to 0.98), fast** |",
		"- slow: FAILED: round 2: it broke", "- absent: FAILED: build absent", "- fast: round 2: WARNING",
		"- copycat: round 1: other programs used 0.50 cores", "2 warnings; the first: odd",
	)
}

func TestVariantsAreComparedWithoutPeers(t *testing.T) {
	t.Parallel()
	c := comparison().Cases[0]
	c.Contenders = c.Contenders[:2]
	expectText(t, c.Markdown(), "| 9,000 | **0.33 (0.22 to 0.44)** |")
}

func TestGivenRateIsNotCompared(t *testing.T) {
	t.Parallel()
	at := func(p99 float64) []Result { return []Result{{Run: 1, OpsPerSecond: 1000, Latency: Latency{P99: p99}}} }
	c := Case{Measure: KindRate, Contenders: []Contender{{Name: "copycat", Runs: at(50)}, {Name: "peer", Runs: at(100)}}}
	c.Sum()
	expectText(t, c.Markdown(), "| p99 | 50 µs | 100 µs | 0.50 |", "| op/s | 1,000 | 1,000 | - |")
}

// The median of these rounds' ratios is 0.49, which a reader cannot get from the figures beside it.
func TestRatioAgreesWithTheFigures(t *testing.T) {
	t.Parallel()
	c := Case{Contenders: []Contender{
		{Name: "copycat", Runs: []Result{sample(1, 5587), sample(2, 3098), sample(3, 5668)}},
		{Name: "etcd", Runs: []Result{sample(1, 8361), sample(2, 8368), sample(3, 11532)}},
	}}
	c.Sum()
	expectText(t, c.Markdown(), "| 5,587 (3,098 to 5,668) | 8,368 (8,361 to 11,532) | **0.67 (0.37 to 0.67)** |")
}

func TestMixReportsBytesPerUpdateAndNode(t *testing.T) {
	t.Parallel()
	r := Result{Ops: 2000, DiskBytes: 12_000 << 10, RSSPeak: 50 << 20, Anonymous: 30 << 20}
	r.Plan.Nodes = 3
	c := Case{Measure: KindMixed, Contenders: []Contender{{Name: "copycat", Runs: []Result{r}}}}
	c.Sum()
	expectText(t, c.Markdown(), "| written/update | 4.0 kB |", "| RSS | 50 MB | | anonymous | 30 MB |")
}

func TestSteadyDiskUse(t *testing.T) {
	t.Parallel()
	var grows Result
	for i := range int64(10) {
		grows.Samples = append(grows.Samples, Sample{Disk: (i + 1) << 30})
	}
	c := Case{Measure: KindSteady, Contenders: []Contender{{Name: "copycat", Runs: []Result{grows}}}}
	c.Sum()
	expectText(t, c.Markdown(), "| disk, 2nd half | 10.0 GB |", "| disk, 1st half | 5120 MB |")
}

// drawn returns a plot's SVG, which must be well-formed.
func drawn(t *testing.T, p *Plot) string {
	t.Helper()
	var svg strings.Builder
	err := p.SVG(&svg)
	for tokens := xml.NewDecoder(strings.NewReader(svg.String())); err == nil; {
		_, err = tokens.Token()
	}
	if !errors.Is(err, io.EOF) {
		t.Fatalf("%v in\n%s", err, &svg)
	}
	return svg.String()
}

func TestThroughputPlot(t *testing.T) {
	t.Parallel()
	c := comparison()
	c.Cases[0].Name = "a <b> & c"
	expectText(t, drawn(t, ThroughputPlot(&c)), "3 rounds", "a &lt;b&gt; &amp; c", ">3,000<", ">failed<", `<rect width="205.0"`, `<rect width="68.3"`)
}

func TestSites(t *testing.T) {
	t.Parallel()
	put, open := SiteRow{"put, median", []float64{30, 60}}, SiteRow{"open, median", []float64{200, 400}}
	c := Case{Measure: KindSites, Contenders: []Contender{
		{Name: "copycat", Runs: []Result{{Run: 1, Sites: []SiteRow{open, put}}}},
		{Name: "etcd", Runs: []Result{{Run: 1, Sites: []SiteRow{{"put, median", []float64{30, 120}}}}}},
	}}
	c.Sum()
	expectText(t, c.Markdown(), "| put, median, site 2 | 60.0 ms | 120.0 ms | 0.50 |", "| open, median, site 1 | 200.0 ms | - | - |")
	delayed := Case{Name: "delayed", Measure: KindSites, Contenders: []Contender{
		{Name: "copycat", Runs: []Result{{Run: 1, Sites: []SiteRow{{"put, p50", []float64{280, 320}}}}}},
	}}
	delayed.Sum()
	svg := drawn(t, SitesPlot(&Comparison{Cases: []Case{c, delayed}}))
	if expectText(t, svg, "etcd, site 2", `<rect width="102.5"`); strings.Contains(svg, "open") || strings.Contains(svg, "delayed") {
		t.Error("a figure without a peer is drawn")
	}
	expectText(t, drawn(t, SitesPlot(&Comparison{Cases: []Case{delayed}})), "put, delayed", "CopyCat, site 2")
}

func TestSpan(t *testing.T) {
	t.Parallel()
	for us, want := range map[float64]string{0: "-", 999: "999 µs", 1250: "1.25 ms", 99_900: "99.9 ms", 1_363_100: "1.36 s", 43_000_000: "43.0 s"} {
		if got := span(us); got != want {
			t.Errorf("%v µs: %q, want %q", us, got, want)
		}
	}
}
