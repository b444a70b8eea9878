//go:build system

package report

import (
	"strings"
	"testing"
)

// TestCosts: each figure stands beside its limit, a release is no peer, and the plot tells the two builds apart.
func TestCosts(t *testing.T) {
	t.Parallel()
	contender := func(name string, perByte float64) Contender {
		return Contender{Name: name, Runs: []Result{{Traffic: Traffic{PerByte: perByte}, Limits: &Limits{PerByte: 1}}}}
	}
	c := Case{Name: "overwrites", Measure: KindTraffic, Contenders: []Contender{contender("copycat", 1.5), contender("copycat, abc123", 1.1), contender("etcd", 1.2)}}
	c.Sum()
	if got, want := strings.Join(strings.Fields(c.Markdown()), " "), "| 1.50 | 1.10 | 1.20 | 1.00 | **1.25, etcd** |"; !strings.Contains(got, want) {
		t.Errorf("no %q in %s", want, got)
	}
	var svg strings.Builder
	if err := CostPlot(&Comparison{Cases: []Case{c}}).SVG(&svg); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"overwrites: WAN bytes", ">CopyCat<", ">abc123<", ">etcd<", ">1.20<"} {
		if strings.Count(svg.String(), want) != 1 {
			t.Errorf("%q is not once in %s", want, &svg)
		}
	}
}
