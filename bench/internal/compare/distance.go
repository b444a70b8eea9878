package compare

import (
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/report"
	"github.com/copycat-replication/copycat/bench/internal/wan"
)

// probes is how many round trips are measured before a run.
const probes = 5

// apart makes a network of one host whose loopback is a link.
func apart(link wan.Link) (*wan.Net, error) {
	return wan.New(wan.Config{
		Centers: []wan.Center{{Name: "all", Hosts: 1}}, Mode: wan.Namespaces, Loopback: true, Seed: 1,
		Link: func(int, int) wan.Link { return link },
	})
}

// canRun says why a scenario cannot be run on this machine, by this user.
func canRun(o *options, s *scenario) error {
	if !slices.ContainsFunc(chosen(o, s), func(p preset) bool { return p.link != wan.Link{} }) {
		return nil
	}
	if err := needNamespaces(); err != nil {
		return fmt.Errorf("scenario %s: %w", s.name, err)
	}
	return nil
}

// needNamespaces says why there are none.
func needNamespaces() error {
	net, err := apart(wan.Link{})
	if err != nil {
		return err
	}
	return net.Close()
}

// runApart runs a program whose loopback is a link, and tells how that held. How the program
// has ended is ran; err is of the network.
func runApart(cmd *exec.Cmd, link wan.Link) (_ *report.Emulation, ran, err error) {
	defer wan.YieldToRelay()()
	net, err := apart(link)
	if err != nil {
		return nil, nil, err
	}
	defer func() { err = errors.Join(err, net.Close()) }()
	before, err := net.Report(probes)
	if err != nil {
		return nil, nil, err
	}
	if err := net.Hosts()[0].Start(cmd); err != nil {
		return nil, nil, err
	}
	ran = cmd.Wait()
	after, err := net.Report(0)
	if err != nil {
		return nil, ran, err
	}
	emulation, err := Emulation(before, after)
	return emulation, ran, err
}

// Emulation says in short how a network held, by its reports before a run, with probes, and after it. The
// round trip is that of its first link that has a delay. The error is the relay's.
func Emulation(before, after *wan.Report) (*report.Emulation, error) {
	if after.Failure != "" {
		return nil, errors.New(after.Failure)
	}
	const us = float64(time.Microsecond)
	e := &report.Emulation{
		Mode: string(after.Mode), Congestion: after.Congestion, LateP99: float64(after.LateP99) / us,
		Dropped: after.Overrun + after.Refused + after.Strange,
	}
	first := max(0, slices.IndexFunc(before.Links, func(l wan.LinkReport) bool { return l.Link.Delay > 0 }))
	e.RoundTrip = float64(before.Links[first].Measured) / us
	for _, l := range after.Links {
		e.Lost, e.Dropped = e.Lost+l.Traffic.Lost, e.Dropped+l.Traffic.Overflowed
	}
	return e, nil
}
