package scenario

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/compare"
	"github.com/copycat-replication/copycat/bench/internal/hosts"
	"github.com/copycat-replication/copycat/bench/internal/remote"
	"github.com/copycat-replication/copycat/bench/internal/report"
)

// The cases of -regions.
const (
	listedVoters  = "listed"
	defaultVoters = "default"
)

const (
	// regionMaps is how many maps the writer uses, because default options give each map other voters.
	regionMaps = 10
	// regionsPeer runs beside CopyCat, unless -system names one system.
	regionsPeer = "etcd"
)

// chooseRegions picks the cases of -regions.
func (o *wanOptions) chooseRegions() error {
	valid := regionNames()
	if o.onHosts() {
		valid = o.hosts.Centers()
	}
	names, err := parseRegions(o.regions, valid)
	if err != nil {
		return err
	}
	if o.onHosts() {
		if len(names) < len(valid) {
			return fmt.Errorf("regions: need every data center of -host: %s", strings.Join(valid, ", "))
		}
		slices.SortStableFunc(o.hosts.Hosts, func(a, b hosts.Host) int { return slices.Index(names, a.Center) - slices.Index(names, b.Center) })
		o.hosts.SkipBandwidth = true
	}
	base := wanCase{regions: names, clients: true, perCenter: 1, payload: wanDefaultPayload, outstanding: 1}
	if o.quick {
		base.seconds, base.warmup = 4, 1
	}
	o.cases = slices.DeleteFunc(regionCases(base, o.system.name), func(c wanCase) bool { return o.only != "" && c.name != o.only })
	if len(o.cases) == 0 {
		return fmt.Errorf("case: %q is not known for %s with -regions; -h lists them", o.only, o.system.name)
	}
	return o.plan(base, len(names)).Validate()
}

// regionCases are those that a system has.
func regionCases(base wanCase, system string) []wanCase {
	listed := base
	listed.name, base.name = listedVoters, defaultVoters
	if compare.IsCopyCat(system) {
		return []wanCase{listed, base}
	}
	return []wanCase{base}
}

// peer returns the options that measure regionsPeer on the same network, or nil if it is not asked for.
// The peer has no login, so it runs on real hosts only when -system names it.
func (o *wanOptions) peer() *wanOptions {
	if !o.given["regions"] || o.given["system"] || o.onHosts() {
		return nil
	}
	peer := *o
	peer.system, peer.cases, peer.surveyShown = system{name: regionsPeer}, regionCases(o.cases[0], regionsPeer), true
	return &peer
}

// writeFromFirst has the first region's client put and get in turn, equally often in each map, and fills the result.
// No other node opens the maps.
func (r *wanRun) writeFromFirst(ctx context.Context) (err error) {
	writer := &client{node: r.firstIn(0), epoch: time.Now()}
	maps := remote.Maps{Count: regionMaps, NearestVoters: r.name == listedVoters}
	if _, err := writer.node.ask(&remote.Request{Do: remote.DoOpenMaps, Maps: maps}); err != nil {
		return err
	}
	r.bed.resetCounters()
	_, _ = fmt.Fprintf(r.stderr, "timing puts and gets in %s for %.0f s\n", writer.node.center, r.plan.Warmup+r.plan.Seconds)
	if err := writer.visitMaps(ctx, r.plan.Warmup); err != nil {
		return err
	}
	warm := len(writer.history)
	if err := writer.visitMaps(ctx, r.plan.Seconds); err != nil {
		return err
	}
	if r.result.Checked, err = checkLinearizable(writer.history); err != nil {
		return err
	}
	measured := [][]operation{writer.history[warm:]}
	for _, op := range []remote.Op{remote.OpPut, remote.OpGet} {
		r.addLatencies(op, percentileRow(measured, op, 50))
		r.addLatencies(op, percentileRow(measured, op, 90))
	}
	r.result.Result = report.Result{System: r.o.system.name, Plan: r.plan, Sites: r.result.Sites, Limits: r.result.Limits}
	return r.bed.takeNetwork(r.result)
}

// visitMaps puts and gets one key of each map, and repeats such rounds until some seconds have passed.
func (c *client) visitMaps(ctx context.Context, seconds float64) error {
	for began := time.Now(); ctx.Err() == nil; {
		for i := range regionMaps {
			key := fmt.Sprint("shared/", i)
			put := remote.Call{Op: remote.OpPut, Map: i, Key: key, Value: fmt.Sprint(len(c.history)), Timeout: askTimeout}
			get := remote.Call{Op: remote.OpGet, Map: i, Key: key, Timeout: askTimeout}
			for _, call := range []remote.Call{put, get} {
				o, err := c.send(call)
				if err != nil {
					return err
				}
				if o.Failure != "" {
					return fmt.Errorf("%s in %s: %s", call.Op, c.node.center, o.Failure)
				}
			}
		}
		if time.Since(began).Seconds() >= seconds {
			return nil
		}
	}
	return context.Cause(ctx)
}

// regionTable shows the results of -regions in one table, with a column for each system and case.
func regionTable(w io.Writer, results []wanResult) error {
	if len(results) == 0 {
		return nil
	}
	first := results[0]
	c := report.Case{
		Name:    fmt.Sprintf("a writer of %d maps in %s, %s", regionMaps, first.Centers[0], first.network()),
		Flags:   []string{"-regions", strings.Join(first.Centers, ",")},
		Measure: report.KindSites,
	}
	for _, r := range results {
		column := filepath.Base(r.System)
		if compare.IsCopyCat(r.System) {
			column += ", " + r.Case
		}
		addRun(&c, column, r.Result)
	}
	c.Sum()
	_, err := io.WriteString(w, c.Markdown())
	return err
}
