//go:build system

package scenario

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/measure"
	"github.com/copycat-replication/copycat/bench/internal/report"
	"github.com/copycat-replication/copycat/bench/internal/wan"
	"github.com/copycat-replication/copycat/internal/testing/long"

	"github.com/copycat-replication/copycat/internal/testing/released"
)

const fiveRegions = "virginia,ohio,oregon,ireland,tokyo"

func mustParse(t *testing.T, line string) *wanOptions {
	t.Helper()
	var said strings.Builder
	o, _, done := parseWAN(strings.Fields(line), &said)
	if done {
		t.Fatal(&said)
	}
	return o
}

func TestRegionsHaveTheirRoundTrips(t *testing.T) {
	t.Parallel()
	for i, r := range knownRegions {
		if len(r.trips) != i {
			t.Errorf("%s has %d round trips, want %d", r.name, len(r.trips), i)
		}
	}
	c := mustParse(t, "-regions Tokyo,saopaulo,oregon,singapore").cases[0]
	network, sites := c.network(wan.Auto, false), c.layout(&measure.Machine{SyncP50: 1000})
	if names := sites.names(); !slices.Equal(names, []string{"tokyo", "saopaulo", "oregon", "singapore"}) || len(network.Centers) != len(names) {
		t.Errorf("regions %v on the network %v", names, network.Centers)
	}
	if there, back := network.Link(0, 1).Delay, network.Link(1, 0).Delay; there != 130*time.Millisecond || back != there {
		t.Errorf("%v from Tokyo to São Paulo and %v back, want 130 ms each", there, back)
	}
	if limit := sites.commit(0, 0); limit != 71*time.Millisecond {
		t.Errorf("the limit is %v, want the round trip to Singapore and a sync", limit)
	}
}

func TestRegionsChooseSystemsAndCases(t *testing.T) {
	t.Parallel()
	last := released.Last().Short
	for flags, want := range map[string][]string{
		"":                {"copycat listed", "copycat default", "etcd default"},
		"-case listed":    {"copycat listed", "etcd default"},
		"-system copycat": {"copycat listed", "copycat default"},
		"-system etcd":    {"etcd default"},
		"-system " + last: {last + " listed", last + " default"},
	} {
		var got []string
		for o := mustParse(t, "-regions "+fiveRegions+" "+flags); o != nil; {
			for _, c := range o.cases {
				got = append(got, o.system.name+" "+c.name)
			}
			if o.system.name != ownSystem {
				break
			}
			o = o.peer()
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q runs %q, want %q", flags, got, want)
		}
	}
	if mustParse(t, "-quick").peer() != nil {
		t.Error("etcd runs without -regions")
	}
	if mustParse(t, "-regions a,b,c -host a=x -host b=y -host c=z").peer() != nil {
		t.Error("etcd, which has no login, runs on real hosts without being asked for")
	}
}

func TestRegionTable(t *testing.T) {
	t.Parallel()
	run := func(system, name string, ms float64) wanResult {
		row := func(ms float64) []siteRow { return []siteRow{{Figure: "put, p50", Milliseconds: []float64{ms}}} }
		measured := report.Result{System: system, Sites: row(ms), Limits: &report.Limits{Sites: row(12)}}
		return wanResult{Result: measured, Case: name, Centers: []string{"ohio", "oregon", "tokyo"}}
	}
	var out strings.Builder
	if err := regionTable(&out, []wanResult{run("copycat", "listed", 13), run("copycat", "default", 70), run("etcd", "default", 65)}); err != nil {
		t.Fatal(err)
	}
	text := strings.Join(strings.Fields(out.String()), " ")
	for _, want := range []string{"10 maps in ohio", "| copycat, listed | copycat, default | etcd | limit |", "| 13.0 ms | 70.0 ms | 65.0 ms | 12.0 ms |"} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in %s", want, &out)
		}
	}
}

// TestWANRegions lists the nearest region last on the command line. It is far nearer than the others, so that a
// loaded machine's delays cannot hide a map whose voters are elsewhere.
func TestWANRegions(t *testing.T) {
	long.Only(t)
	needEmulation(t, wan.Proxies)
	const toOhio, toTokyo = 12, 150
	results, _ := measureWAN(t, "-quick", "-regions", "virginia,sydney,singapore,tokyo,ohio", "-system", ownSystem, "-dir", t.TempDir())
	if len(results) != 2 || results[0].Case != listedVoters {
		t.Fatalf("results %+v", results)
	}
	for _, r := range results {
		if !r.Protected || len(r.Sites) != 4 || r.Checked == 0 || r.Checked%(2*regionMaps) != 0 {
			t.Errorf("%+v", r)
		}
		for i, row := range r.Sites {
			took, limit := row.Milliseconds[0], r.Limits.Sites[i].Milliseconds[0]
			if took < toOhio || limit < toOhio || r.Case == listedVoters && took >= toTokyo {
				t.Errorf("%s: %s takes %.1f ms, with a limit of %.1f", r.Case, row.Figure, took, limit)
			}
		}
	}
}

func TestWANSecure(t *testing.T) {
	long.Only(t)
	needEmulation(t, wan.Proxies)
	threeNodes := func(cases []wanCase) []wanCase {
		cases[0].perCenter = 1
		return cases
	}
	results, _ := measureSome(t, threeNodes, "-secure", "-case", "link-cut", "-seconds", "1", "-warmup", "0.5", "-dir", t.TempDir())
	if r := results[0]; !r.Protected || r.Checked == 0 {
		t.Errorf("%+v", r)
	}
}

// TestSecureRefusesAnUnprotectedSystem withholds the credentials, so that the nodes answer as those of a peer do.
func TestSecureRefusesAnUnprotectedSystem(t *testing.T) {
	long.Only(t)
	needEmulation(t, wan.Proxies)
	o := mustParse(t, "-secure -rtt 1ms,1ms,1ms -nodes 1")
	o.dir = t.TempDir()
	plain := *o
	plain.secure = false
	if _, err := o.once(t.Context(), o.cases[0], plain.emulate, io.Discard); !errors.Is(err, errUnprotected) {
		t.Errorf("got %v, want %v", err, errUnprotected)
	}
}
