package scenario

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/measure"
	"github.com/copycat-replication/copycat/bench/internal/ports"
	"github.com/copycat-replication/copycat/bench/internal/remote"
	"github.com/copycat-replication/copycat/bench/internal/report"
	"github.com/copycat-replication/copycat/bench/internal/wan"
)

// emulate builds a case's network on this machine.
func (o *wanOptions) emulate(ctx context.Context, c wanCase, stderr io.Writer) (_ *testbed, err error) {
	dir, err := os.MkdirTemp(o.dir, "copycat-bench-wan-")
	if err != nil {
		return nil, fmt.Errorf("directory for the nodes: %w", err)
	}
	b := &testbed{}
	b.close = func() (err error) {
		if b.net != nil {
			err = b.net.Close()
		}
		return errors.Join(err, os.RemoveAll(dir))
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, b.close())
		}
	}()
	command, err := o.system.command(ctx, dir, c.setup())
	if err != nil {
		return nil, err
	}
	command = append(command, c.nodeFlags()...)
	if b.machine, err = measure.ReadMachine(dir); err != nil {
		return nil, err
	}
	if b.net, err = wan.New(c.network(o.mode, o.realtime)); err != nil {
		return nil, err
	}
	if why := c.behindProxies(); why != nil && b.net.Mode() == wan.Proxies {
		return nil, why
	}
	if b.before, err = b.net.Report(3); err != nil {
		return nil, err
	}
	hosts := b.net.Hosts()
	if c.stream && b.net.Mode() == wan.Namespaces {
		if b.stream, err = plainStream(hosts[0], hosts[len(hosts)-1]); err != nil {
			return nil, err
		}
		_, _ = fmt.Fprintf(stderr, "a plain TCP connection: %.1f MB/s\n", b.stream/1e6)
	}
	b.layout = c.layout(&b.machine)
	b.start = startHere(command, dir, stderr, func(i int, cmd *exec.Cmd) error { return hosts[i].Start(cmd) })
	var addresses []netip.Addr
	for _, h := range hosts {
		at := func(port uint16) ports.Endpoint {
			return ports.Endpoint{Address: netip.AddrPortFrom(h.Address, port).String(), Listen: netip.AddrPortFrom(h.Bind, port).String()}
		}
		node := remote.Node{Name: h.Name, Center: b.layout[h.Center].name, Main: at(h.StreamPort), Side: at(h.GossipPort)}
		if c.cost == besideImport { // which has namespaces, where every port works
			node.More = []ports.Endpoint{at(h.StreamPort + 1)}
		}
		b.nodes, addresses = append(b.nodes, node), append(addresses, h.Address)
	}
	if o.secure || c.regions != nil {
		if b.credentials, err = remote.NewCredentials(addresses); err != nil {
			return nil, err
		}
	}
	return b, nil
}

// layout has the links as the case sets them, and this machine's disk in every data center.
func (c *wanCase) layout(m *measure.Machine) layout {
	names := c.centers()
	l := make(layout, len(names))
	for from := range l {
		l[from] = newSite(names[from], len(l), m)
		l[from].nodes = c.perCenter
		for to := range l {
			if to != from {
				l[from].links[to] = siteLink{roundTrip: c.between(from, to), rate: float64(c.link.Rate) / 8}
			}
		}
	}
	return l
}

func (c *wanCase) network(mode wan.Mode, realtime bool) wan.Config {
	cfg := wan.Config{Mode: mode, TCP: c.tcp, Seed: 1, Realtime: realtime, Link: func(from, to int) wan.Link {
		if from == to {
			return wan.Link{}
		}
		l := c.link
		l.Delay = c.between(from, to) / 2
		return l
	}}
	for _, name := range c.centers() {
		cfg.Centers = append(cfg.Centers, wan.Center{Name: name, Hosts: c.perCenter})
	}
	return cfg
}

func centerName(i int) string { return fmt.Sprintf("center%d", i+1) }

// centers names the emulated data centers.
func (c *wanCase) centers() []string {
	if c.regions != nil {
		return c.regions
	}
	return []string{centerName(0), centerName(1), centerName(2)}
}

// between is the round trip between two emulated data centers.
func (c *wanCase) between(a, b int) time.Duration {
	if c.regions != nil {
		return betweenRegions(c.regions[a], c.regions[b])
	}
	return c.rtt[a+b-1] // 0+1, 0+2, 1+2
}

// takeNetwork notes what the emulated links were like before a run and during it.
func (b *testbed) takeNetwork(to *wanResult) (err error) {
	if b.net == nil {
		return nil
	}
	if to.Network, err = b.net.Report(0); err != nil {
		return err
	}
	for i := range to.Network.Links {
		l, before := &to.Network.Links[i], &b.before.Links[i]
		l.Wanted, l.Measured, l.Worst, l.Probes, l.Answers = before.Wanted, before.Measured, before.Worst, before.Probes, before.Answers
	}
	to.Emulation, err = emulation(b.before, to.Network)
	return err
}

// emulation says in short how a network held, by its reports before a run, with probes, and after it. The
// round trip is that of its first link that has a delay. The error is the relay's.
func emulation(before, after *wan.Report) (*report.Emulation, error) {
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

// plainStream sends for some seconds over one TCP connection, and returns
// payload bytes per second in the second half of them.
func plainStream(from, to *wan.Host) (rate float64, err error) {
	var l net.Listener
	err = to.Do(func() (err error) {
		l, err = net.Listen("tcp", fmt.Sprintf("%s:%d", to.Bind, to.StreamPort))
		return err
	})
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, l.Close()) }()
	var out net.Conn
	err = from.Do(func() (err error) {
		out, err = net.DialTimeout("tcp", fmt.Sprintf("%s:%d", to.Address, to.StreamPort), askTimeout)
		return err
	})
	if err != nil {
		return 0, err
	}
	in, err := l.Accept()
	if err != nil {
		return 0, errors.Join(err, out.Close())
	}
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		buf := make([]byte, 1<<20)
		for { // until the other end is closed
			if _, err := out.Write(buf); err != nil {
				return
			}
		}
	}()
	defer func() { err = errors.Join(err, in.Close(), out.Close()); <-sent }()
	buf := make([]byte, 1<<20)
	var n int
	began := time.Now()
	half, end := began.Add(streamSeconds*time.Second/2), began.Add(streamSeconds*time.Second)
	for now := began; now.Before(end); now = time.Now() {
		k, err := in.Read(buf)
		if err != nil {
			return 0, err
		}
		if now.After(half) {
			n += k
		}
	}
	return float64(n) / (streamSeconds / 2.0), nil
}
