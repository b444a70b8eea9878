package scenario

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/report"
	"github.com/copycat-replication/copycat/bench/internal/wan"
)

const wanUsage = `bench wan measures CopyCat, or a peer, on one machine: three data centers,
one process for each node, each in a network namespace of its own behind an
emulated network (as root; without, behind proxies, which the result says).

Without -rtt it runs a list of cases:

  matrix      round trips of 30, 70 and 100 ms; 1 and 1,000 outstanding proposals
  elsewhere   the same with the proposer 30 ms away from the leader, which stays where it is
  delay-load  as matrix, with a read delay of 250 ms and 10,000 outstanding proposals; copycat only
  lossy       as matrix, with 0.1 % of packets lost, 1 ms of jitter, 100 Mbit/s; as root only
  bandwidth   100 ms and 500 Mbit/s everywhere, one node for each data center: how
              much of what a plain TCP connection gets through becomes commits
  killed      round trips of 30, 70 and 100 ms; SIGKILL of the leader's process while a
              node in each of the other data centers proposes: how long they have
              nothing applied
  killed-far  the same with round trips of 300 ms
  cut-off     round trips of 30, 70 and 100 ms; the leader's whole data center is cut
              off for four seconds, or until the others go on, and comes back

These have one client in each data center, 30, 70 and 100 ms apart, and the leader in the
first. Their puts and gets are checked for linearizability. They run copycat or etcd:

  sites       the latency of puts, linearizable gets, keyed locks and opening a new name
  link-cut    the link between the first and second data center is cut for -seconds, and
              restored for as long: each client's longest pause in each step
  one-way     the same, but only from the first data center to the second
  site-loss   the third data center is cut off for -seconds and restored, and then the
              first; with -seconds 75 the voters of each are replaced meanwhile
  reads       each client gets 100 times a second, and one of them puts each second
  read-delay  the same with a read delay of 250 ms; copycat only

With -rtt it runs one case of one's own. A table goes to the terminal, progress and
how well the emulation held to stderr. Beside the peers, in rounds: compare -scenario centers.
A peer has one node in each data center, since all of its nodes would vote.

For example:
  wan -case matrix -runs 3
  wan -rtt 10ms,20ms,25ms -rate 100000000 -outstanding 1000 -payload 1024
  wan -rtt 10ms,20ms,25ms -system etcd -system-flags -watch=false
  wan -runs 5 -json wan.jsonl
`

// wanCase is one thing to measure.
type wanCase struct {
	name        string
	rtt         [3]time.Duration // between the first and second, first and third, second and third
	link        wan.Link         // without its delay
	perCenter   int
	payload     int
	outstanding int
	elsewhere   bool // the proposer is in the second data center, and the lead stays in the first
	stream      bool // measure what a plain TCP connection gets through
	fault       fault
	clients     bool   // calls from each data center replace the load
	steps       []step // what happens to the network meanwhile; none: latencies are measured
	reads       bool   // the clients get at a fixed rate
	readDelay   time.Duration
}

const (
	wanDefaultPayload = 128
	atLeader          = "leader"
	ownCase           = "own"
	streamSeconds     = 5
)

func wanCases() []wanCase {
	const ms = time.Millisecond
	matrix := [3]time.Duration{30 * ms, 70 * ms, 100 * ms}
	far := [3]time.Duration{100 * ms, 100 * ms, 100 * ms}
	farther := [3]time.Duration{300 * ms, 300 * ms, 300 * ms}
	lossy := wan.Link{Jitter: ms, Loss: 0.001, Rate: 100e6}
	return []wanCase{
		{name: "matrix", rtt: matrix, perCenter: 2, payload: wanDefaultPayload, outstanding: 1},
		{name: "matrix", rtt: matrix, perCenter: 2, payload: wanDefaultPayload, outstanding: 1000},
		{name: "elsewhere", rtt: matrix, perCenter: 2, payload: wanDefaultPayload, outstanding: 1, elsewhere: true},
		{name: "elsewhere", rtt: matrix, perCenter: 2, payload: wanDefaultPayload, outstanding: 1000, elsewhere: true},
		{name: "lossy", rtt: matrix, link: lossy, perCenter: 2, payload: wanDefaultPayload, outstanding: 1},
		{name: "lossy", rtt: matrix, link: lossy, perCenter: 2, payload: wanDefaultPayload, outstanding: 1000},
		{name: "bandwidth", rtt: far, link: wan.Link{Rate: 500e6}, perCenter: 1, payload: 16 << 10, outstanding: 1900, stream: true},
		{name: "killed", rtt: matrix, perCenter: 2, payload: wanDefaultPayload, outstanding: 16, fault: killed},
		{name: "killed-far", rtt: farther, perCenter: 2, payload: wanDefaultPayload, outstanding: 16, fault: killed},
		{name: "cut-off", rtt: matrix, perCenter: 2, payload: wanDefaultPayload, outstanding: 16, fault: cutOff},
		{name: "sites", rtt: matrix, perCenter: 2, payload: wanDefaultPayload, outstanding: 1, clients: true},
		{name: "link-cut", rtt: matrix, perCenter: 2, payload: wanDefaultPayload, outstanding: 1, clients: true, steps: []step{
			{name: "cut", cut: [][2]int{{0, 1}, {1, 0}}}, {name: "restored"},
		}},
		{name: "one-way", rtt: matrix, perCenter: 2, payload: wanDefaultPayload, outstanding: 1, clients: true, steps: []step{
			{name: "cut", cut: [][2]int{{0, 1}}}, {name: "restored"},
		}},
		{name: "site-loss", rtt: matrix, perCenter: 2, payload: wanDefaultPayload, outstanding: 1, clients: true, steps: []step{
			{name: "center3 lost", cut: [][2]int{{0, 2}, {2, 0}, {1, 2}, {2, 1}}}, {name: "center3 back"},
			{name: "center1 lost", cut: [][2]int{{0, 1}, {1, 0}, {0, 2}, {2, 0}}}, {name: "center1 back"},
		}},
		{name: "reads", rtt: matrix, perCenter: 2, payload: wanDefaultPayload, outstanding: 1, clients: true, reads: true},
		{name: "read-delay", rtt: matrix, perCenter: 2, payload: wanDefaultPayload, outstanding: 1, clients: true, reads: true, readDelay: wanReadDelay},
		{name: "delay-load", rtt: matrix, perCenter: 2, payload: wanDefaultPayload, outstanding: 10_000, readDelay: wanReadDelay},
	}
}

// wanOptions is the command line.
type wanOptions struct {
	system               system
	only, dir, json, doc string
	mode                 wan.Mode
	realtime, words      bool
	place                string
	seconds, warmup, ops float64
	runs                 int
	cases                []wanCase
}

// wanResult is a result with the network that it was measured on. The usage of
// processor, memory and disk is that of the proposing node's process.
type wanResult struct {
	report.Result
	Series  time.Time `json:"series"` // when the command began that made this run
	Case    string    `json:"case"`
	Fault   fault     `json:"fault,omitempty"`
	Leader  string    `json:"leader_center"` // at the end of the load, and where the proposer is
	Place   string    `json:"proposer_center"`
	Nearest int64     `json:"nearest_rtt_us"` // from the proposer's data center to another
	// Stream is what a plain TCP connection got through, in payload bytes per
	// second, before the nodes were started; Share is the committed bytes' part of it.
	Stream float64 `json:"stream_bytes_per_second,omitempty"`
	Share  float64 `json:"share_of_stream,omitempty"`
	// Warning says that Stream collapsed. Share is then 0.
	Warning string `json:"warning,omitempty"`
	// LeaderChanges counts the Raft terms that began during the load, failed elections included; nil: unknown.
	LeaderChanges *uint64 `json:"leader_changes,omitempty"`
	// Election is CopyCat's shortest election time-out over the longest round trip, and
	// Back how long after its return a data center that was cut off had all that
	// was committed before it; both for a case with a fault.
	Election float64     `json:"election_timeout_ms,omitempty"`
	Back     float64     `json:"back_ms,omitempty"`
	Network  *wan.Report `json:"network"`
	// Checked counts the puts and gets of a case with clients, which were linearizable.
	Checked int `json:"checked_operations,omitempty"`
}

// parseWAN reads the command line; done says that the command ends with it, and with
// this exit code.
func parseWAN(args []string, stderr io.Writer) (o *wanOptions, code int, done bool) {
	o = &wanOptions{}
	f := flag.NewFlagSet("bench wan", flag.ContinueOnError)
	var rtt string
	own := wanCase{name: ownCase}
	o.system.addFlags(f)
	f.StringVar(&o.only, "case", "", "run only the cases of this `name`")
	f.StringVar(&rtt, "rtt", "", "`durations` of the round trips between the first and second, first and third, second and third data center, such as 30ms,70ms,100ms")
	f.Float64Var(&own.link.Loss, "loss", 0, "with -rtt: `share` of packets lost between data centers")
	f.DurationVar(&own.link.Jitter, "jitter", 0, "with -rtt: the most that chance adds to a packet's `time`")
	f.Int64Var(&own.link.Rate, "rate", 0, "with -rtt: `bits` per second of each direction between two data centers; 0: no limit")
	f.IntVar(&own.perCenter, "nodes", 2, "with -rtt: `nodes` of CopyCat in each data center")
	f.IntVar(&own.payload, "payload", wanDefaultPayload, "with -rtt: `bytes` of a proposal")
	f.IntVar(&own.outstanding, "outstanding", 1, "with -rtt: `number` of proposals that wait for their commit")
	cli.Choice(f, &own.fault, "fault", "with -rtt: `what` befalls the leader: killed (its process) or cut-off (its data center); empty: nothing", noFault, killed, cutOff)
	f.BoolVar(&own.elsewhere, "elsewhere", false, "with -rtt: propose in the second data center, while the lead stays in the first")
	f.Float64Var(&o.ops, "ops", 0, opsUsage)
	f.BoolVar(&own.stream, "stream", false, "with -rtt: measure a plain TCP connection too, where there are namespaces")
	cli.Choice(f, &o.place, "proposer", "`where` the proposer is: next to the leader, in the first data center; or 1, 2 or 3 for a data center, to which\nCopyCat's lead then moves; cases with a fault have theirs", atLeader, "1", "2", "3")
	f.Float64Var(&o.seconds, "seconds", 20, "`length` of the measured window; with a fault 12 at least")
	f.Float64Var(&o.warmup, "warmup", 5, "`seconds` of load before it; with a fault always 2")
	f.BoolVar(&o.words, "words", false, "payloads of words, which can be compressed; otherwise they are random")
	f.IntVar(&o.runs, "runs", 1, "`number` of runs of each case, each on new nodes; 0: none, write the table (-doc) of what was measured (-json)")
	cli.Choice(f, &o.mode, "mode", "`way` of emulation: namespaces or proxies; empty: namespaces if they can be had", wan.Auto, wan.Namespaces, wan.Proxies)
	f.BoolVar(&o.realtime, "realtime", false, "give this process, which relays, a real-time priority: delays hold better while the nodes use all processors, but on few of them it may take the machine for itself")
	f.StringVar(&o.dir, "dir", os.TempDir(), "`directory` for the nodes' files; what is made there is removed at the end")
	f.StringVar(&o.json, "json", "", "append results to this `file`, one JSON object a line")
	f.StringVar(&o.doc, "doc", "", "`file` whose table of wan is to be replaced, by the newest results of each case in the -json file if there is one; empty: none")
	if code, done := cli.Flags(f, wanUsage, args, stderr); done {
		return nil, code, true
	}
	err := o.choose(rtt, own)
	f.Visit(func(x *flag.Flag) {
		if x.Name == "nodes" && own.perCenter != 1 && o.system.name != ownSystem {
			err = errors.Join(err, errors.New("nodes: another -system has one in each data center"))
		}
		if rtt == "" && strings.HasPrefix(x.Usage, "with -rtt") {
			err = errors.Join(err, fmt.Errorf("%s: need -rtt, too: the cases of the list have their own", x.Name))
		}
	})
	if err != nil {
		fmt.Fprintln(stderr, err)
		return nil, 2, true
	}
	return o, 0, false
}

// choose picks the cases, and checks the rest.
func (o *wanOptions) choose(rtt string, own wanCase) error {
	var errs []error
	if o.runs < 1 && (o.runs < 0 || o.json == "" || o.doc == "") {
		errs = append(errs, fmt.Errorf("runs: %d, need 1 or more, or 0 with -json and -doc", o.runs))
	}
	if rtt != "" {
		if o.only != "" {
			errs = append(errs, errors.New("case: is of the list, and -rtt makes one of your own"))
		}
		parts := strings.Split(rtt, ",")
		if len(parts) != len(own.rtt) {
			errs = append(errs, fmt.Errorf("rtt: %q, need three durations", rtt))
		}
		for i, p := range parts[:min(len(parts), len(own.rtt))] {
			var err error
			if own.rtt[i], err = time.ParseDuration(p); err != nil {
				errs = append(errs, fmt.Errorf("rtt: %w", err))
			}
		}
		o.cases = []wanCase{own}
	} else {
		for _, c := range wanCases() {
			if c.readDelay > 0 && o.system.name != ownSystem && !strings.ContainsRune(o.system.name, os.PathSeparator) { // a path may be a build of CopyCat
				continue
			}
			if o.only == "" && (!c.clients || o.system.name == ownSystem) || c.name == o.only {
				o.cases = append(o.cases, c)
			}
		}
		if len(o.cases) == 0 {
			errs = append(errs, fmt.Errorf("case: %q is not known for %s; -h lists them", o.only, o.system.name))
		}
	}
	if o.system.name != ownSystem && o.doc != "" {
		errs = append(errs, errors.New("doc: its table is CopyCat's; bench compare writes those with peers"))
	}
	for i := range o.cases {
		if o.system.name != ownSystem {
			o.cases[i].perCenter = 1
		}
		errs = append(errs, o.plan(o.cases[i]).Validate())
	}
	return errors.Join(errs...)
}

func (o *wanOptions) plan(c wanCase) load.Plan {
	p := load.Plan{
		Nodes: len(c.rtt) * c.perCenter, Structures: 1, Payload: c.payload, Outstanding: c.outstanding,
		Proposers: load.AtLeader, Seconds: o.seconds, Warmup: o.warmup, Words: o.words, Rate: o.ops,
	}
	if c.fault != noFault || c.elsewhere || o.place != atLeader {
		p.Proposers = load.AtFollower
	}
	if c.fault != noFault {
		p.Seconds, p.Warmup = max(p.Seconds, faultSeconds), faultWarmup
	}
	return p
}

// RunWAN is the command "bench wan".
func RunWAN(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	stderr = &lockedWriter{w: stderr}
	o, code, done := parseWAN(args, stderr)
	if done {
		return code
	}
	if err := o.measure(ctx, args, stdout, stderr); err != nil {
		fmt.Fprintln(stderr, err)
		return 1
	}
	return 0
}

// measure runs all cases. One that fails does not keep the others from being measured.
func (o *wanOptions) measure(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	if err := report.Places(o.doc, wanPart); err != nil {
		return err
	}
	defer wan.YieldToRelay()()
	var results []wanResult
	var failed []error
	series := time.Now().UTC()
	for run := 1; run <= o.runs; run++ {
		for _, c := range o.cases {
			fmt.Fprintf(stderr, "run %d of %d: %s, %d outstanding\n", run, o.runs, c.name, c.outstanding)
			r, err := o.once(ctx, c, stderr)
			if ctx.Err() != nil {
				return fmt.Errorf("interrupted: %w", context.Cause(ctx))
			}
			if errors.Is(err, errLossless) && o.only == "" && c.name != ownCase {
				fmt.Fprintf(stderr, "left out: %v\n", err)
				continue
			}
			if err == nil {
				r.Series = series
				r.Errors.Tell(stderr, run)
				name(&r.Result, "bench wan", args, run, o.runs)
				results = append(results, *r)
				err = errors.Join(report.Append(o.json, r), r.Network.Write(stderr))
				if r.Errors.Any() {
					err = errors.Join(err, errBadRun)
				}
			}
			if err != nil {
				err = fmt.Errorf("run %d, %s: %w", run, c.name, err)
				fmt.Fprintln(stderr, err)
				failed = append(failed, err)
			}
		}
	}
	loads, clients := splitResults(results)
	if len(loads) > 0 {
		failed = append(failed, wanTable(stdout, loads))
	}
	failed = append(failed, siteTable(stdout, clients))
	if o.doc != "" && (len(results) > 0 || o.runs == 0) {
		failed = append(failed, o.document(results))
	}
	return errors.Join(failed...)
}

// wanTable shows the results.
func wanTable(w io.Writer, results []wanResult) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', tabwriter.AlignRight)
	_, _ = fmt.Fprintln(t, "case\temulation\tproposer\tleader\toutstanding\tpayload\top/s\tMB/s\tp50 ms\tp99 ms\tp99.9 ms\tnearest ms\tof a stream\twithout commits ms\tleader changes\terrors\t")
	for _, r := range results {
		share := "-"
		if r.Share > 0 {
			share = fmt.Sprintf("%.0f %%", 100*r.Share)
		}
		silence := "-"
		if r.Election > 0 {
			silence = fmt.Sprintf("%.0f", r.Silence)
		}
		changes := "-"
		if r.LeaderChanges != nil {
			changes = fmt.Sprint(*r.LeaderChanges)
		}
		_, _ = fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%d\t%d\t%.0f\t%.1f\t%.1f\t%.1f\t%.1f\t%.0f\t%s\t%s\t%s\t%d\t\n",
			r.Case, r.Network.Mode, r.Place, r.Leader, r.Plan.Outstanding, r.Plan.Payload, r.OpsPerSecond, r.OpsPerSecond*float64(r.Plan.Payload)/1e6,
			r.Latency.P50/1e3, r.Latency.P99/1e3, r.Latency.P999/1e3, float64(r.Nearest)/1e3, share, silence, changes, r.Errors.Count())
	}
	if err := t.Flush(); err != nil {
		return err
	}
	if _, err := io.WriteString(w, wanWarnings(results)); err != nil {
		return err
	}
	return faultMedians(w, results)
}

// lockedWriter is shared with what copies the nodes' output.
type lockedWriter struct {
	mu sync.Mutex
	w  io.Writer
}

// Write writes all of p at once.
func (l *lockedWriter) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w.Write(p)
}
