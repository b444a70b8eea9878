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

	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/measure"
	"github.com/copycat-replication/copycat/bench/internal/ports"
	"github.com/copycat-replication/copycat/bench/internal/remote"
	"github.com/copycat-replication/copycat/bench/internal/report"
	"github.com/copycat-replication/copycat/bench/internal/wan"
)

// errLossless says that a case with losses would be measured without them.
var errLossless = errors.New("proxies lose no packets of TCP: this case needs namespaces, and so root")

// wanRun is one run of a case.
type wanRun struct {
	wanCase
	o      *wanOptions
	plan   load.Plan
	net    *wan.Net
	before *wan.Report // the links at rest
	nodes  *processes
	term   uint64 // before the load
	result *wanResult
	stderr io.Writer
}

// once measures a case on a new network with new nodes.
func (o *wanOptions) once(ctx context.Context, c wanCase, stderr io.Writer) (_ *wanResult, err error) {
	dir, err := os.MkdirTemp(o.dir, "copycat-bench-wan-")
	if err != nil {
		return nil, fmt.Errorf("directory for the nodes: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	command, err := o.system.command(ctx, dir)
	if err != nil {
		return nil, err
	}
	if c.readDelay > 0 {
		command = append(command, "-read-delay", c.readDelay.String())
	}
	machine, err := measure.ReadMachine(dir)
	if err != nil {
		return nil, err
	}
	began := time.Now().UTC()
	r := &wanRun{wanCase: c, o: o, plan: o.plan(c), nodes: &processes{stderr: stderr}, result: &wanResult{Case: c.name}, stderr: stderr}
	if r.net, err = wan.New(c.network(o.mode, o.realtime)); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.net.Close()) }()
	if c.link.Loss > 0 && r.net.Mode() == wan.Proxies {
		return nil, errLossless
	}
	if r.before, err = r.net.Report(3); err != nil {
		return nil, err
	}
	if c.stream && r.net.Mode() == wan.Namespaces {
		if r.result.Stream, err = plainStream(r.net.Hosts()[0], r.net.Hosts()[len(r.net.Hosts())-1]); err != nil {
			return nil, err
		}
		fmt.Fprintf(stderr, "a plain TCP connection: %.1f MB/s\n", r.result.Stream/1e6)
	}
	whole := r.plan
	whole.Seconds *= float64(max(len(c.steps), 1))
	ctx, cancel := limit(ctx, whole)
	defer cancel()
	defer r.nodes.close()
	leader, err := r.launch(ctx, command, dir)
	if err != nil {
		return nil, err
	}
	if r.term, err = r.nodes.term(); err != nil {
		return nil, err
	}
	switch {
	case c.clients:
		err = r.runClients(ctx)
	case c.fault == noFault:
		err = r.load(ctx, leader)
	default:
		err = r.loadAndBreak(ctx, leader)
	}
	r.result.Machine, r.result.Began = machine, began
	return r.result, err
}

func (c *wanCase) network(mode wan.Mode, realtime bool) wan.Config {
	cfg := wan.Config{Mode: mode, Seed: 1, Realtime: realtime, Link: func(from, to int) wan.Link {
		if from == to {
			return wan.Link{}
		}
		l := c.link
		l.Delay = c.between(from, to) / 2
		return l
	}}
	for i := range c.rtt {
		cfg.Centers = append(cfg.Centers, wan.Center{Name: centerName(i), Hosts: c.perCenter})
	}
	return cfg
}

func centerName(i int) string { return fmt.Sprintf("center%d", i+1) }

// between is the round trip between two data centers.
func (c *wanCase) between(a, b int) time.Duration { return c.rtt[a+b-1] } // 0+1, 0+2, 1+2

// nearest is the shortest round trip from a data center to another.
func (c *wanCase) nearest(from int) time.Duration {
	return min(c.between(from, (from+1)%3), c.between(from, (from+2)%3))
}

// launch starts a node on each host, and returns the one that leads.
func (r *wanRun) launch(ctx context.Context, command []string, dir string) (*process, error) {
	hosts := r.net.Hosts()
	l := launch{command: command, plan: r.plan, dir: dir, start: func(i int, cmd *exec.Cmd) error { return hosts[i].Start(cmd) }}
	if r.o.place == atLeader || r.clients { // else the lead is to follow the changes
		l.leaderCenter = centerName(0) // in all runs, so that their latencies are of the same links
	}
	for _, h := range hosts {
		at := func(port uint16) ports.Endpoint {
			return ports.Endpoint{Address: netip.AddrPortFrom(h.Address, port).String(), Listen: netip.AddrPortFrom(h.Bind, port).String()}
		}
		l.nodes = append(l.nodes, remote.Node{Name: h.Name, Center: centerName(h.Center), Main: at(h.StreamPort), Side: at(h.GossipPort)})
	}
	return r.nodes.launch(ctx, l)
}

// centerOf is the index of a node's data center.
func (r *wanRun) centerOf(n *process) int { return slices.Index(r.nodes.nodes, n) / r.perCenter }

// load puts the load on, and fills the result.
func (r *wanRun) load(ctx context.Context, proposer *process) error {
	switch {
	case r.o.place != atLeader:
		proposer = r.nodes.nodes[int(r.o.place[0]-'1')*r.perCenter]
	case r.elsewhere:
		proposer = r.nodes.nodes[r.perCenter]
	}
	fmt.Fprintf(r.stderr, "proposing at %s for %.0f s\n", proposer.name, r.plan.Warmup+r.plan.Seconds)
	r.net.ResetCounters()
	if _, err := proposer.ask(&remote.Request{Do: remote.DoLoad}); err != nil {
		return err
	}
	a, err := r.nodes.finish(ctx, proposer)
	if err != nil {
		return err
	}
	if err := r.take(a); err != nil {
		return err
	}
	w := r.result
	w.Place, w.Leader = proposer.center, a.leaderCenter
	if r.o.place == atLeader && w.Leader != centerName(0) {
		w.Errors.Merge(report.Errors{Warnings: 1, First: "the lead has left the first data center"})
	}
	w.Nearest = r.nearest(r.centerOf(proposer)).Microseconds()
	if r.stream && r.net.Mode() == wan.Namespaces {
		w.compareWithStream(r.link)
	}
	return nil
}

// compareWithStream sets Share, or Warning if the plain TCP connection was too slow to be a reference.
func (w *wanResult) compareWithStream(link wan.Link) {
	committed := w.OpsPerSecond * float64(w.Plan.Payload)
	sent := committed
	if w.Plan.Words {
		sent = 0 // unknown, because of compression
	}
	w.Warning = report.CheckReference("a plain TCP connection", w.Stream, float64(link.Rate)/8, sent)
	if w.Warning == "" && w.Stream > 0 {
		w.Share = committed / w.Stream
	}
}

// take fills in what was measured, and what the links were like before and meanwhile.
func (r *wanRun) take(measured *outcome) error {
	after, err := r.net.Report(0)
	if err != nil {
		return err
	}
	for i := range after.Links {
		l, b := &after.Links[i], &r.before.Links[i]
		l.Wanted, l.Measured, l.Worst, l.Probes, l.Answers = b.Wanted, b.Measured, b.Worst, b.Probes, b.Answers
	}
	measured.Sites = r.result.Sites
	r.result.Result, r.result.Network = measured.Result, after
	if r.term > 0 {
		changes := measured.term - r.term
		r.result.LeaderChanges = &changes
	}
	r.result.Emulation, err = emulation(r.before, after)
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
