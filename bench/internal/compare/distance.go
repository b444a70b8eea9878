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
	net, err := apart(wan.Link{})
	if err != nil {
		return fmt.Errorf("scenario %s: %w", s.name, err)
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
	if after.Failure != "" {
		return nil, ran, errors.New(after.Failure)
	}
	const us = float64(time.Microsecond)
	traffic := after.Links[0].Traffic
	return &report.Emulation{
		Mode: string(after.Mode), Congestion: after.Congestion,
		RoundTrip: float64(before.Links[0].Measured) / us, LateP99: float64(after.LateP99) / us,
		Lost: traffic.Lost, Dropped: traffic.Overflowed + after.Overrun + after.Refused + after.Strange,
	}, ran, nil
}
