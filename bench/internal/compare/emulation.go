package compare

import (
	"errors"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/report"
	"github.com/copycat-replication/copycat/bench/internal/wan"
)

// needNamespaces says why there are none.
func needNamespaces() error {
	net, err := wan.New(wan.Config{Centers: []wan.Center{{Name: "probe", Hosts: 1}}, Mode: wan.Namespaces})
	if err != nil {
		return err
	}
	return net.Close()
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
