package scenario

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"

	"github.com/copycat-replication/copycat/bench/internal/compare"
	"github.com/copycat-replication/copycat/bench/internal/hosts"
	"github.com/copycat-replication/copycat/bench/internal/ports"
	"github.com/copycat-replication/copycat/bench/internal/remote"
)

// checkHosts checks the flags of real hosts, and completes their configuration.
func (o *wanOptions) checkHosts() error {
	if o.given["dir"] {
		o.hosts.Dir = o.dir
	}
	err := o.hosts.Validate()
	if centers := len(o.hosts.Centers()); o.place != atLeader && int(o.place[0]-'0') > centers {
		err = errors.Join(err, fmt.Errorf("proposer: %s, but there are %d data centers", o.place, centers))
	}
	return err
}

// runOnHosts is runAll on real hosts. The first host that fails ends it.
func (o *wanOptions) runOnHosts(ctx context.Context, args []string, stdout, stderr io.Writer) (results []wanResult, err error) {
	var possible []wanCase
	for _, c := range o.cases {
		switch why := c.onHosts(len(o.hosts.Centers())); {
		case why == nil:
			possible = append(possible, c)
		case o.mayLeaveOut(&c):
			_, _ = fmt.Fprintf(stderr, "skipped %s, %d outstanding: %v\n", c.name, c.outstanding, why)
		default:
			return nil, fmt.Errorf("skipped %s: %w", c.name, why)
		}
	}
	o.cases = possible
	build := func(ctx context.Context, dir, system, arch string) (string, error) {
		return o.system.program(ctx, dir, compare.Platform{OS: system, Arch: arch})
	}
	fleet, err := hosts.Open(ctx, &o.hosts, build, stderr)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, fleet.Close()) }()
	survey, err := fleet.Survey()
	if err != nil {
		return nil, err
	}
	if !o.surveyShown {
		if err := survey.Write(stdout); err != nil {
			return nil, err
		}
	}
	for i := range o.cases {
		o.cases[i].fitWindow(survey)
	}
	prepare := func(_ context.Context, c wanCase, _ io.Writer) (*testbed, error) { return o.onFleet(c, fleet, survey) }
	results, err = o.runAll(fleet.Context(), args, prepare, survey, stderr)
	if len(results) > 0 {
		_, _ = fmt.Fprintf(stdout, "%s\n\n", results[0].protection(o.system.name))
	}
	return results, err
}

// fitWindow keeps no more of the case bandwidth in flight than the leader's best link carries in a second. On a
// slow link, the rest would still wait there when the run ends.
func (c *wanCase) fitWindow(survey *hosts.Survey) {
	if !c.stream || c.name == ownCase {
		return
	}
	var best float64
	for _, l := range survey.Links {
		if l.From == survey.Hosts[0].Center {
			best = max(best, l.Rate)
		}
	}
	c.outstanding = min(c.outstanding, max(1, int(best)/c.payload))
}

// protection says who could reach the nodes of a run on real hosts.
func (r *wanResult) protection(system string) string {
	if r.Protected {
		return "The nodes use a fresh cluster key and TLS."
	}
	return "WARNING: the ports of " + system + " are unprotected: while it runs, whoever reaches them can read and change its data."
}

// onFleet puts a node of CopyCat on every host. A peer gets one in each data center, where that makes three.
func (o *wanOptions) onFleet(c wanCase, fleet *hosts.Fleet, survey *hosts.Survey) (_ *testbed, err error) {
	centers := o.hosts.Centers()
	everyHost := compare.IsCopyCat(o.system.name) || len(centers) < 3
	b := &testbed{layout: make(layout, len(centers)), machine: survey.Hosts[0].Machine, close: fleet.Wipe}
	var used []int // hosts, by node
	var addresses []netip.Addr
	for i, h := range survey.Hosts {
		site := &b.layout[slices.Index(centers, h.Center)]
		if site.nodes == 0 {
			*site = newSite(h.Center, len(centers), &h.Machine)
		} else if !everyHost {
			continue
		}
		site.nodes++
		at := func(port uint16) ports.Endpoint {
			return ports.Endpoint{Address: netip.AddrPortFrom(h.Address, port).String(), Listen: netip.AddrPortFrom(h.Bind, port).String()}
		}
		b.nodes = append(b.nodes, remote.Node{Name: h.Name, Center: h.Center, Main: at(h.Ports.Main), Side: at(h.Ports.Side)})
		used, addresses = append(used, i), append(addresses, h.Address)
	}
	for _, l := range survey.Links {
		from, to := slices.Index(centers, l.From), slices.Index(centers, l.To)
		link := siteLink{roundTrip: l.RoundTrip, rate: l.Rate}
		b.layout[from].links[to], b.layout[to].links[from] = link, link
	}
	if c.stream {
		b.stream = b.layout.rate(0, 0)
	}
	flags := append(o.system.arguments(c.setup()), c.nodeFlags()...)
	b.start = func(ctx context.Context, node int) (*remote.Child, error) { return fleet.Start(ctx, used[node], flags) }
	b.credentials, err = remote.NewCredentials(addresses)
	return b, err
}
