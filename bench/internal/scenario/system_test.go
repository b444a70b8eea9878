//go:build system

package scenario

import (
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/bench/internal/report"
	"github.com/copycat-replication/copycat/bench/internal/wan"
)

func TestPeersGetThePublishedSettings(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"-case matrix":                                   "",
		"-case matrix -system etcd":                      "-watch=false",
		"-case matrix -system etcd -system-flags -watch": "-watch=false -watch",
		"-case matrix -system ./etcd":                    "",
		"-case killed -system hashicorp":                 "-in-flight 130",
		"-case overwrite -system etcd":                   "",
		"-case cut-off -system etcd":                     "",
	} {
		o, _, _ := parseWAN(strings.Fields(args), t.Output())
		if got := strings.Join(o.system.arguments(o.cases[0].setup()), " "); got != want {
			t.Errorf("%s: the nodes get %q, want %q", args, got, want)
		}
	}
}

func TestOnlyPeersMayTimeOutInAFailover(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		system, measure string
		errors          report.Errors
		ok              bool
	}{
		{"etcd", report.KindFailover, report.Errors{Failed: 9}, true},
		{"etcd", report.KindFailover, report.Errors{Failed: 9, Broken: 1}, false},
		{"etcd", report.KindLoad, report.Errors{Failed: 9}, false},
		{ownSystem, report.KindFailover, report.Errors{Failed: 9}, false},
	} {
		if err := (&system{name: c.system}).check(&report.Result{Measure: c.measure, Errors: c.errors}); (err == nil) != c.ok {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestTablesStateTheirCaveatOnce(t *testing.T) {
	t.Parallel()
	large := wanCase{payload: 256 << 10}
	for mode, want := range map[wan.Mode]string{wan.Proxies: "hide TCP's congestion window", wan.Namespaces: "without BBR"} {
		for _, kind := range []string{"", report.KindLatency} {
			r := wanResult{Kind: kind, Result: report.Result{Caveat: large.caveat(&wan.Report{Mode: mode}, ownSystem)}}
			var out strings.Builder
			if err := new(wanOptions).show(&out, []wanResult{r, r}); err != nil || strings.Count(out.String(), want) != 1 {
				t.Errorf("%s: %v\n%s", mode, err, &out)
			}
		}
	}
	if got := large.caveat(&wan.Report{Mode: wan.Namespaces, BBR: true}, ownSystem); got != "" {
		t.Errorf("with BBR: %s", got)
	}
}
