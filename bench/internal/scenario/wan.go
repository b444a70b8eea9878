package scenario

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/hosts"
	"github.com/copycat-replication/copycat/bench/internal/report"
	"github.com/copycat-replication/copycat/bench/internal/wan"
)

const wanUsage = `bench wan measures CopyCat, or a peer, across data centers, with one process for each node.
Each result stands beside the limit that the links and disks allow.

  wan -quick    a first look, within a minute: each site's latency, throughput and failover
  wan -quick -regions virginia,ohio,oregon,ireland,tokyo
                what the choice of regions for the voters gains, beside etcd
  wan -host berlin=me@10.0.1.5 -host virginia=me@10.1.1.5 -host tokyo=me@10.2.1.5
                on your own machines, through ssh; docs/operations/measure.md explains it

Without -host it emulates three data centers on this machine, which needs Linux: with a
network namespace for each node as root, and otherwise with proxies. Cases marked * need root.
Real hosts keep their own round trips, and skip the cases that shape, cut or count a link.

Without -rtt it runs a list of cases:

  matrix      round trips of 30, 70 and 100 ms; 1 and 1,000 outstanding proposals
  elsewhere   the same with the proposer 30 ms away from the leader, which stays where it is
  delay-load  as matrix, with a read delay of 250 ms and 10,000 outstanding proposals; copycat only
  lossy*      as matrix, with 0.1 % of packets lost, 1 ms of jitter, 100 Mbit/s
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
  callers     each client starts 100 gets and 20 puts a second, which overlap. CopyCat's
              clients are on nodes without a vote, and etcd's inside its voting members
  link-cut    the link between the first and second data center is cut for -seconds, and
              restored for as long: each client's longest pause in each step
  one-way     the same, but only from the first data center to the second
  site-loss   the third data center is cut off for -seconds and restored, and then the
              first; with -seconds 75 the voters of each are replaced meanwhile
  reads       each client gets 100 times a second, and one of them puts each second
  read-delay  the same with a read delay of 250 ms; copycat only

These show what a WAN costs, with one node in each data center:

  overwrite*    a state of 16 MiB is overwritten ten times with random bytes, evenly over
                a minute: WAN bytes for each written byte and receiving site
  subscribers*  the same with four subscribers in each site: nodes of CopyCat, watchers
                of etcd or consumers of NATS
  idle*         nothing is written: WAN gigabytes a month, once gossip has settled
  far-leader    two sites that are 10 ms apart write 20 changes a second each, and a third,
                200 ms away, leads at first: their latency after 30 s
  restarts      each node is restarted in order, while the next one writes 100 changes a
                second for -seconds: the longest pause. A peer transfers leadership first
  import*       100 ms and 100 Mbit/s; 50 small changes a second, beside an import into
                another structure that fills half of the line: their latency
  import-full*  the same with 8 MiB of the import in flight, which fill the line

These run only if -case names them, with copycat or hashicorp. Each takes minutes, and up to
12 GB of memory and 16 GB of disk. If a follower falls behind, the run fails: lower -ops.

  state-300mb*     a state of 300 MB is overwritten at 15 MiB/s: WAN bytes over a whole cycle
                   of snapshots, peak disk space, and the restart of a distant site
  state-1gb*       the same with 1 GB, at 20 MiB/s; in both, CopyCat runs a state machine
  state-channels*  the same with 300 MB, at 25 MiB/s, and CopyCat uses channels

With -regions there is one node in each named region. A client in the first alternates puts
and linearizable gets in ten maps. CopyCat uses TLS and a cluster key, and runs two cases:

  listed      WithVoterDataCenters, in the order of NearestDataCenters
  default     default options

Then etcd runs the second, with a voting member in each region, its leader in the first, and
no TLS. It is built from this source tree. -system measures only the system that it names.
With -host, etcd runs only if -system names it.

With -rtt it runs one case of one's own. A table goes to the terminal, progress and
how well the emulation held to stderr. Beside the peers, in rounds: compare -scenario centers,
or -scenario wan-costs. A peer has one node in each data center, since all of its nodes would vote.

For example:
  wan -case matrix -runs 3
  wan -quick -rtt 10ms,20ms,25ms
  wan -rtt 10ms,20ms,25ms -rate 100000000 -outstanding 1000 -payload 1024
  wan -rtt 10ms,20ms,25ms -system etcd
  wan -rtt 100ms,100ms,100ms -payload 262144 -ops 0.5 -tcp no-bbr
  wan -runs 5 -json wan.jsonl
`

// wanOptions is the command line.
type wanOptions struct {
	system               system
	only, dir, json, doc string
	mode                 wan.Mode
	realtime, words      bool
	quick, secure        bool
	regions              string
	hosts                hosts.Config
	surveyShown          bool            // another system's run has shown the hosts
	given                map[string]bool // the flags on the command line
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
	// Centers names the data centers, in the order of Sites.
	Centers []string `json:"centers,omitempty"`
	// Checked counts the puts and gets of a case with clients, which were linearizable.
	Checked int `json:"checked_operations,omitempty"`
	// Kind selects the figures of a case that shows a cost: see report.Case.Measure.
	Kind string `json:"kind,omitempty"`
	// Hosts takes the place of Network on real hosts. Protected says that the nodes used a cluster key and TLS.
	Hosts     *hosts.Survey `json:"hosts,omitempty"`
	Protected bool          `json:"protected,omitempty"`
}

// parseWAN reads the command line; done says that the command ends with it, and with
// this exit code.
func parseWAN(args []string, stderr io.Writer) (o *wanOptions, code int, done bool) {
	o = &wanOptions{given: make(map[string]bool)}
	f := flag.NewFlagSet("bench wan", flag.ContinueOnError)
	var rtt string
	own := wanCase{name: ownCase}
	o.system.addFlags(f)
	o.hosts.AddFlags(f)
	f.BoolVar(&o.quick, "quick", false, "a first look, within a minute: each site's latency, the throughput and a failover.\nWith -regions: short windows, within two minutes")
	f.StringVar(&o.regions, "regions", "", "`names` of three or more regions, with commas, the writer's first. With -host they are its data centers, and\notherwise emulated with typical round trips: "+strings.Join(regionNames(), ", "))
	f.BoolVar(&o.secure, "secure", false, "give the nodes TLS and a cluster key, as -host and -regions do; copycat only")
	f.StringVar(&o.only, "case", "", "run only the cases of this `name`")
	f.StringVar(&rtt, "rtt", "", "`durations` of the round trips between the first and second, first and third, second and third data center, such as 30ms,70ms,100ms")
	f.Float64Var(&own.link.Loss, "loss", 0, "with -rtt: `share` of packets lost between data centers")
	f.DurationVar(&own.link.Jitter, "jitter", 0, "with -rtt: the most that chance adds to a packet's `time`")
	f.Int64Var(&own.link.Rate, "rate", 0, "with -rtt: `bits` per second of each direction between two data centers; 0: no limit")
	cli.Choice(f, &own.tcp, "tcp", "with -rtt: the hosts' `setup`: no-bbr, or keep-window, which is that with tcp_slow_start_after_idle=0; empty: CUBIC, with BBR available", wan.StockTCP, wan.NoBBR, wan.KeepWindow)
	f.IntVar(&own.perCenter, "nodes", 2, "with -rtt: `nodes` of CopyCat in each data center")
	f.IntVar(&own.payload, "payload", wanDefaultPayload, "with -rtt or -host: `bytes` of a proposal")
	f.IntVar(&own.outstanding, "outstanding", 1, "with -rtt or -host: `number` of proposals that wait for their commit")
	cli.Choice(f, &own.fault, "fault", "with -rtt or -host: `what` befalls the leader: killed (its process) or cut-off (its data center); empty: nothing", noFault, killed, cutOff)
	f.BoolVar(&own.elsewhere, "elsewhere", false, "with -rtt or -host: propose in the second data center, while the lead stays in the first")
	f.Float64Var(&o.ops, "ops", 0, opsUsage)
	f.BoolVar(&own.stream, "stream", false, "with -rtt or -host: measure a plain TCP connection too, where there are namespaces")
	cli.Choice(f, &o.place, "proposer", "`where` the proposer is: next to the leader, in the first data center; or 1, 2 or 3 for a data center, to which\nCopyCat's lead then moves; cases with a fault have theirs", atLeader, "1", "2", "3")
	f.Float64Var(&o.seconds, "seconds", 20, "`length` of the measured window; with a fault 12 at least. The cases that show costs have their own default")
	f.Float64Var(&o.warmup, "warmup", 5, "`seconds` of load before it; with a fault always 2")
	f.BoolVar(&o.words, "words", false, "payloads of words, which can be compressed; otherwise they are random")
	f.IntVar(&o.runs, "runs", 1, "`number` of runs of each case, each on new nodes; 0: none, write the table (-doc) of what was measured (-json)")
	cli.Choice(f, &o.mode, "mode", "`way` of emulation: namespaces or proxies; empty: namespaces if they can be had", wan.Auto, wan.Namespaces, wan.Proxies)
	f.BoolVar(&o.realtime, "realtime", false, "give this process, which relays, a real-time priority: delays hold better while the nodes use all processors, but on few of them it may take the machine for itself")
	f.StringVar(&o.dir, "dir", os.TempDir(), "`directory` for the nodes' files; what is made there is removed at the end.\nWith -host it is on the hosts, and "+hosts.DefaultDir+" by default")
	f.StringVar(&o.json, "json", "", "append results to this `file`, one JSON object a line")
	f.StringVar(&o.doc, "doc", "", "`file` whose table of wan is to be replaced, by the newest results of each case in the -json file if there is one; empty: none")
	if code, done := cli.Flags(f, wanUsage, args, stderr); done {
		return nil, code, true
	}
	ownLoad, err := o.checkFlags(f, rtt != "")
	if o.given["nodes"] && own.perCenter != 1 && o.system.name != ownSystem {
		err = errors.Join(err, errors.New("nodes: another -system has one in each data center"))
	}
	if err := errors.Join(err, o.choose(rtt, own, ownLoad)); err != nil {
		fmt.Fprintln(stderr, err)
		return nil, 2, true
	}
	return o, 0, false
}

func (o *wanOptions) onHosts() bool { return len(o.hosts.Hosts) > 0 }

// checkFlags notes the given flags, and refuses those that would have no effect. It reports whether one of
// them describes a load of the user's own.
func (o *wanOptions) checkFlags(f *flag.FlagSet, hasRTT bool) (ownLoad bool, _ error) {
	var errs []error
	f.Visit(func(x *flag.Flag) { o.given[x.Name] = true })
	f.Visit(func(x *flag.Flag) {
		ofLoad, ofLink := strings.HasPrefix(x.Usage, "with -rtt or -host:"), strings.HasPrefix(x.Usage, "with -rtt:")
		ofEmulation := ofLink || slices.Contains([]string{"rtt", "mode", "realtime", "doc"}, x.Name)
		ownLoad = ownLoad || ofLoad
		ofOtherCases := ofLoad || ofLink || slices.Contains([]string{"rtt", "proposer", "ops", "words", "secure", "doc"}, x.Name)
		switch {
		case o.given["regions"] && ofOtherCases:
			errs = append(errs, fmt.Errorf("%s: -regions has its own network and load", x.Name))
		case o.quick && (ofLoad || slices.Contains([]string{"case", "proposer", "doc"}, x.Name)):
			errs = append(errs, fmt.Errorf("%s: -quick has its own cases", x.Name))
		case o.onHosts() && ofEmulation:
			errs = append(errs, fmt.Errorf("%s: is of the emulated network, and -host takes the hosts' network as it is", x.Name))
		case !o.onHosts() && !hasRTT && (ofLoad || ofLink):
			errs = append(errs, fmt.Errorf("%s: need -rtt, too: the cases of the list have their own", x.Name))
		case !o.onHosts() && strings.HasPrefix(x.Usage, "with -host:"):
			errs = append(errs, fmt.Errorf("%s: need -host, too", x.Name))
		}
	})
	if o.runs < 1 && (o.runs < 0 || o.json == "" || o.doc == "") {
		errs = append(errs, fmt.Errorf("runs: %d, need 1 or more, or 0 with -json and -doc", o.runs))
	}
	if o.system.name != ownSystem && o.doc != "" {
		errs = append(errs, errors.New("doc: its table is CopyCat's; bench compare writes those with peers"))
	}
	if o.onHosts() {
		errs = append(errs, o.checkHosts())
	}
	return ownLoad, errors.Join(errs...)
}

// choose picks the cases.
func (o *wanOptions) choose(rtt string, own wanCase, ownLoad bool) error {
	if o.given["regions"] {
		return o.chooseRegions()
	}
	var errs []error
	if rtt != "" {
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
	} else {
		own.rtt = wanCases()[0].rtt
	}
	switch {
	case o.quick:
		if !o.given["nodes"] {
			own.perCenter = 1
		}
		o.cases = quickCases(own)
	case rtt != "" || ownLoad:
		if o.only != "" {
			errs = append(errs, errors.New("case: is of the list, and -rtt or a flag of the load makes one of your own"))
		}
		o.cases = []wanCase{own}
	default:
		if o.cases = o.listed(); len(o.cases) == 0 {
			errs = append(errs, fmt.Errorf("case: %q is not known for %s; -h lists them", o.only, o.system.name))
		}
	}
	for i := range o.cases {
		c := &o.cases[i]
		c.fit(&o.system)
		errs = append(errs, o.plan(*c, len(c.rtt)*c.perCenter).Validate())
	}
	return errors.Join(errs...)
}

// listed are the cases of the list that are asked for.
func (o *wanOptions) listed() (cases []wanCase) {
	for _, c := range wanCases() {
		if c.readDelay > 0 && o.system.name != ownSystem && !strings.ContainsRune(o.system.name, os.PathSeparator) { // a path may be a build of CopyCat
			continue
		}
		byDefault := o.only == "" && c.cost != largeState && (!c.clients || o.system.name == ownSystem)
		if byDefault || c.name == o.only {
			cases = append(cases, c)
		}
	}
	return cases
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

// canEmulate tells a user of another operating system what to do instead.
func canEmulate(system string) error {
	if system == "linux" {
		return nil
	}
	return fmt.Errorf("the emulated network needs Linux, and this is %s: name your own machines with -host, which -h explains", system)
}

// measure runs all cases, and shows the results.
func (o *wanOptions) measure(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	if err := report.Places(o.doc, wanPart); err != nil {
		return err
	}
	results, failed := o.runSystem(ctx, args, stdout, stderr)
	if peer := o.peer(); peer != nil && len(results) > 0 && ctx.Err() == nil {
		more, err := peer.runSystem(ctx, args, stdout, stderr)
		results, failed = append(results, more...), errors.Join(failed, err)
	}
	if ctx.Err() != nil {
		return fmt.Errorf("interrupted: %w", context.Cause(ctx))
	}
	failed = errors.Join(failed, o.show(stdout, results))
	if o.doc != "" && (len(results) > 0 || o.runs == 0) {
		failed = errors.Join(failed, o.document(results))
	}
	return failed
}

// runSystem runs the cases of one system, on real hosts or emulated ones.
func (o *wanOptions) runSystem(ctx context.Context, args []string, stdout, stderr io.Writer) ([]wanResult, error) {
	switch {
	case o.onHosts():
		return o.runOnHosts(ctx, args, stdout, stderr)
	case o.runs == 0:
		return nil, nil
	}
	if err := canEmulate(runtime.GOOS); err != nil {
		return nil, err
	}
	defer wan.YieldToRelay()()
	return o.runAll(ctx, args, o.emulate, nil, stderr)
}

// mayLeaveOut reports whether a case that cannot run is no error, because the user has not asked for it by name.
func (o *wanOptions) mayLeaveOut(c *wanCase) bool { return o.only == "" && c.name != ownCase }

// runAll runs the cases until the context ends. One that fails does not keep the others from being measured.
func (o *wanOptions) runAll(ctx context.Context, args []string, prepare preparer, survey *hosts.Survey, stderr io.Writer) (results []wanResult, _ error) {
	var failed []error
	series := time.Now().UTC()
	for run := 1; run <= o.runs; run++ {
		for _, c := range o.cases {
			_, _ = fmt.Fprintf(stderr, "run %d of %d: %s, %s, %d outstanding\n", run, o.runs, filepath.Base(o.system.name), c.name, c.outstanding)
			r, err := o.once(ctx, c, prepare, stderr)
			if ctx.Err() != nil {
				return results, errors.Join(append(failed, context.Cause(ctx))...)
			}
			if isSkip(err) && o.mayLeaveOut(&c) {
				_, _ = fmt.Fprintf(stderr, "skipped %s: %v\n", c.name, err)
				continue
			}
			if err == nil {
				r.Series, r.Hosts = series, survey
				r.Errors.Tell(stderr, run)
				name(&r.Result, "bench wan", args, run, o.runs)
				results = append(results, *r)
				if err = report.Append(o.json, r); r.Network != nil && !o.quick {
					err = errors.Join(err, r.Network.Write(stderr))
				}
				err = errors.Join(err, o.system.check(&r.Result))
			}
			if err != nil {
				err = fmt.Errorf("run %d, %s: %w", run, c.name, err)
				_, _ = fmt.Fprintln(stderr, err)
				failed = append(failed, err)
			}
		}
	}
	return results, errors.Join(failed...)
}

// show writes the tables.
func (o *wanOptions) show(w io.Writer, results []wanResult) error {
	switch {
	case o.given["regions"]:
		return regionTable(w, results)
	case o.quick:
		return quickTable(w, results)
	}
	loads, others := splitResults(results)
	if len(loads) > 0 {
		if err := wanTable(w, loads); err != nil {
			return err
		}
	}
	return siteTable(w, others)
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
