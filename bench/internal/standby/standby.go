// Package standby measures two sites of three processes each: what the second site adds to a put, how many
// writes its promotion loses, and how soon it takes writes.
package standby

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/netip"
	"net/rpc"
	"net/rpc/jsonrpc"
	"os"
	"os/exec"
	"path/filepath"
	"text/tabwriter"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/wan"
)

const about = `bench standby runs three nodes in each of two sites, on an emulated network. Each run measures the median put in
the primary site, first without the second site and then with it. It then cuts the link and kills the primary site amid writes to ten
maps, and promotes the standby. "lost" is the time from the last surviving write of the worst map to the cut. "writable" is the time
from the call of Promote until every map has been opened, read and written.
`

const (
	perSite = 3
	// settle is the pause before a measurement, and between the loss and the command.
	settle = 3 * time.Second
)

type options struct {
	structures, puts, runs int
	rtt, timeout           time.Duration
	dir                    string
	mode                   wan.Mode
	stderr                 io.Writer
}

// Run is the command bench standby.
func Run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	o, f := options{stderr: stderr}, flag.NewFlagSet("standby", flag.ContinueOnError)
	f.IntVar(&o.structures, "structures", busy, "maps, at least ten")
	f.IntVar(&o.puts, "puts", 2000, "puts whose latency is measured")
	f.IntVar(&o.runs, "runs", 3, "runs")
	f.DurationVar(&o.rtt, "rtt", 50*time.Millisecond, "round trip between the sites")
	f.DurationVar(&o.timeout, "timeout", 10*time.Minute, "limit for one cluster")
	f.StringVar(&o.dir, "dir", "", "where to put the temporary data directories")
	cli.Choice(f, &o.mode, "network", "how to emulate it; namespaces if possible by default", wan.Auto, wan.Namespaces, wan.Proxies)
	node := f.Bool("node", false, "be one node, as the command starts it")
	if code, done := cli.Flags(f, about, args, stderr); done {
		return code
	}
	var err error
	switch {
	case *node:
		err = serve(ctx)
	case o.structures < busy || o.runs < 1:
		_, _ = fmt.Fprintf(stderr, "-structures must be at least %d, and -runs at least 1\n", busy)
		return 2
	default:
		err = o.measure(ctx, stdout)
	}
	if err != nil {
		_, _ = fmt.Fprintln(stderr, err)
		return 1
	}
	return 0
}

// result is what one cluster has measured. With one site, only put and mode are set.
type result struct {
	Takeover
	put, lost time.Duration
	mode      wan.Mode
}

func (o options) measure(ctx context.Context, stdout io.Writer) (err error) {
	defer wan.YieldToRelay()()
	table := tabwriter.NewWriter(stdout, 0, 0, 2, ' ', 0)
	defer func() { err = errors.Join(err, table.Flush()) }()
	_, _ = fmt.Fprintln(table, "run\tnetwork\tstructures\tput, one site\tput, two sites\tlost\tpromoted\twritable")
	for run := 1; run <= o.runs; run++ {
		one, err := o.runCluster(ctx, Layout{Nodes: perSite, Structures: busy})
		if err != nil {
			return fmt.Errorf("run %d, one site: %w", run, err)
		}
		two, err := o.runCluster(ctx, Layout{Nodes: 2 * perSite, Structures: o.structures})
		if err != nil {
			return fmt.Errorf("run %d, two sites: %w", run, err)
		}
		_, _ = fmt.Fprintf(table, "%d\t%s\t%d\t%.2f ms\t%.2f ms\t%d ms\t%.2f s\t%.2f s\n", run, two.mode, o.structures,
			one.put.Seconds()*1000, two.put.Seconds()*1000, two.lost.Milliseconds(), two.Promoted.Seconds(), two.Writable.Seconds())
	}
	return nil
}

func (o options) runCluster(ctx context.Context, l Layout) (r result, err error) {
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	dir, err := os.MkdirTemp(o.dir, "copycat-bench-")
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	net, err := wan.New(wan.Config{
		Mode: o.mode, Centers: []wan.Center{{Name: "a", Hosts: perSite}, {Name: "b", Hosts: perSite}},
		Link: func(from, to int) (link wan.Link) {
			if from != to {
				link.Delay = o.rtt / 2
			}
			return link
		},
	})
	if err != nil {
		return r, err
	}
	var nodes []*process
	defer func() {
		err = errors.Join(err, net.Close()) // kills them
		for _, p := range nodes {
			_ = p.cmd.Wait() // it was killed
		}
	}()
	for _, host := range net.Hosts()[:l.Nodes] {
		p, err := o.start(ctx, host)
		if err != nil {
			return r, err
		}
		nodes = append(nodes, p)
		if err := p.Call("Node.Start", placeOf(host, net.Hosts()[0], dir), nil); err != nil {
			return r, fmt.Errorf("start %s: %w", host.Name, err)
		}
	}
	r.mode = net.Mode()
	_, _ = fmt.Fprintf(o.stderr, "%d nodes run, and create %d structures\n", l.Nodes, l.Structures)
	if err := errors.Join(nodes[0].Call("Node.Prepare", l, nil), cli.Pause(ctx, 2*settle.Seconds())); err != nil {
		return r, fmt.Errorf("prepare: %w", err)
	}
	if err := nodes[0].Call("Node.Put", o.puts, &r.put); err != nil || l.Nodes == perSite {
		return r, err
	}
	return r, r.loseSite(ctx, net, nodes, l.Structures)
}

func (r *result) loseSite(ctx context.Context, net *wan.Net, nodes []*process, structures int) error {
	if err := errors.Join(nodes[0].Call("Node.Write", struct{}{}, nil), cli.Pause(ctx, settle.Seconds())); err != nil {
		return fmt.Errorf("write: %w", err)
	}
	net.Partition([]int{0}, []int{1})
	for _, p := range nodes[:perSite] {
		if err := p.cmd.Process.Kill(); err != nil {
			return err
		}
	}
	cut := time.Now()
	if err := cli.Pause(ctx, settle.Seconds()); err != nil {
		return err
	}
	if err := nodes[perSite].Call("Node.TakeOver", structures, &r.Takeover); err != nil {
		return fmt.Errorf("take over: %w", err)
	}
	r.lost = cut.Sub(r.Oldest)
	return nil
}

func placeOf(host, first *wan.Host, dir string) Place {
	p := Place{
		Dir: filepath.Join(dir, host.Name), DataCenter: fmt.Sprint("site", host.Center+1),
		Address: host.Address.String(), Bind: host.Bind.String(), Port: int(host.StreamPort), GossipPort: int(host.GossipPort),
	}
	if host != first {
		p.Peers = []string{netip.AddrPortFrom(first.Address, first.GossipPort).String()}
	}
	return p
}

// process is a node's process, with the client of its Node service.
type process struct {
	*rpc.Client
	cmd *exec.Cmd
}

func (o options) start(ctx context.Context, host *wan.Host) (*process, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, self, "standby", "-node")
	cmd.Stderr = o.stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		return nil, err
	}
	if err := host.Start(cmd); err != nil {
		return nil, err
	}
	return &process{jsonrpc.NewClient(pipes{out, in}), cmd}, nil
}
