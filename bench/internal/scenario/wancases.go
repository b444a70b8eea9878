package scenario

import (
	"cmp"
	"errors"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/compare"
	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/wan"
)

// wanCase is one thing to measure.
type wanCase struct {
	name        string
	rtt         [3]time.Duration // between the first and second, first and third, second and third
	regions     []string         // of -regions, in place of rtt; a client in the first is the only one
	link        wan.Link         // without its delay
	tcp         wan.TCP
	perCenter   int
	payload     int
	outstanding int
	elsewhere   bool // the proposer is in the second data center, and the lead stays in the first
	stream      bool // measure what a plain TCP connection gets through
	fault       fault
	clients     bool   // calls from each data center replace the load
	steps       []step // what happens to the network meanwhile; none: latencies are measured
	reads       bool   // the clients get at a fixed rate
	callers     bool   // the clients' puts and gets overlap, and CopyCat's are on nodes without a vote
	readDelay   time.Duration

	cost        cost
	state       int64   // bytes of a large state
	machine     bool    // CopyCat runs a state machine, whose snapshots are streamed, in place of channels
	subscribers int     // in each data center; 0: one on each node
	ops         float64 // proposals in a second at each proposer, unless -ops says; 0: as many as the window takes
	importRate  float64 // changes of importPayload in a second; 0: as many as the window takes
	ownTrips    bool    // the case is about its round trips, and says nothing at others
	quick       bool    // it is a part of -quick
	// seconds and warmup count unless the command line has them; 0: the flags' defaults.
	seconds, warmup float64
}

// cost names a measurement of what a WAN costs. Each has a table of its own.
type cost string

const (
	noCost       cost = ""
	overwrites   cost = "overwrites"
	largeState   cost = "large state"
	idleTraffic  cost = "idle traffic"
	farLeader    cost = "far leader"
	restarts     cost = "restarts"
	besideImport cost = "import"
)

const (
	wanDefaultPayload = 128
	atLeader          = "leader"
	ownCase           = "own"
	streamSeconds     = 5

	overwrittenState = 16 << 20
	overwriteCount   = 10
	// leastOverwrite bounds the rate of the overwrites, in seconds for all of them: a follower that falls
	// behind would get snapshots for that reason.
	leastOverwrite = 20

	largePayload = 64 << 10
	// largeWindow holds a few seconds of writes, so that they go on while the writer's subscriber makes a snapshot.
	largeWindow = 2048

	importPayload = 128 << 10
	importLine    = 100e6 // bits per second
)

func wanCases() []wanCase {
	const ms = time.Millisecond
	matrix := [3]time.Duration{30 * ms, 70 * ms, 100 * ms}
	far := [3]time.Duration{100 * ms, 100 * ms, 100 * ms}
	farther := [3]time.Duration{300 * ms, 300 * ms, 300 * ms}
	lopsided := [3]time.Duration{10 * ms, 200 * ms, 200 * ms}
	line := wan.Link{Rate: importLine}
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
		{name: "killed-far", rtt: farther, perCenter: 2, payload: wanDefaultPayload, outstanding: 16, fault: killed, ownTrips: true},
		{name: "cut-off", rtt: matrix, perCenter: 2, payload: wanDefaultPayload, outstanding: 16, fault: cutOff},
		{name: "sites", rtt: matrix, perCenter: 2, payload: wanDefaultPayload, outstanding: 1, clients: true},
		{name: "callers", rtt: matrix, perCenter: 2, payload: wanDefaultPayload, outstanding: 1, clients: true, callers: true},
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
		{name: "overwrite", cost: overwrites, rtt: matrix, perCenter: 1, payload: 64 << 10, outstanding: 256, seconds: 56, warmup: 4},
		{name: "subscribers", cost: overwrites, rtt: matrix, perCenter: 1, payload: 64 << 10, outstanding: 256, seconds: 56, warmup: 4, subscribers: 4},
		{name: "state-300mb", cost: largeState, state: 300e6, machine: true, rtt: matrix, perCenter: 1, payload: largePayload, outstanding: largeWindow, ops: 240, seconds: compare.LargeTimeLimit},
		{name: "state-channels", cost: largeState, state: 300e6, rtt: matrix, perCenter: 1, payload: largePayload, outstanding: largeWindow, ops: 400, seconds: compare.LargeTimeLimit},
		{name: "state-1gb", cost: largeState, state: 1e9, machine: true, rtt: matrix, perCenter: 1, payload: largePayload, outstanding: largeWindow, ops: 320, seconds: compare.LargeTimeLimit},
		{name: "idle", cost: idleTraffic, rtt: matrix, perCenter: 1, payload: wanDefaultPayload, outstanding: 1, seconds: 60, warmup: compare.IdleWarmup},
		{name: "far-leader", cost: farLeader, rtt: lopsided, perCenter: 1, payload: wanDefaultPayload, outstanding: 100, ops: 20, seconds: 5, warmup: 30},
		{name: "restarts", cost: restarts, rtt: matrix, perCenter: 1, payload: wanDefaultPayload, outstanding: 3000, ops: 100, seconds: 8, warmup: 1},
		{name: "import", cost: besideImport, rtt: far, link: line, perCenter: 1, payload: wanDefaultPayload, outstanding: 128, ops: 50, importRate: importLine / 2 / 8 / importPayload},
		{name: "import-full", cost: besideImport, rtt: far, link: line, perCenter: 1, payload: wanDefaultPayload, outstanding: 128, ops: 50},
	}
}

// fit gives a case as many nodes as a system runs it with. The program at a path counts as a peer, unless a
// case has more subscribers or callers without a vote, for which CopyCat needs more nodes.
func (c *wanCase) fit(s *system) {
	c.machine = c.machine && compare.IsCopyCat(s.name)
	switch {
	case c.subscribers > 0 && compare.IsCopyCat(s.name):
		c.perCenter, c.subscribers = c.subscribers, 0
	case c.callers && compare.IsCopyCat(s.name):
	case s.name != ownSystem:
		c.perCenter = 1
	}
}

// plan is the load of a case on so many nodes.
func (o *wanOptions) plan(c wanCase, nodes int) load.Plan {
	p := load.Plan{
		Nodes: nodes, Structures: 1, Payload: c.payload, Outstanding: c.outstanding, Subscribers: c.subscribers * nodes,
		Proposers: load.AtLeader, Seconds: o.seconds, Warmup: o.warmup, Words: o.words, Rate: cmp.Or(o.ops, c.ops),
	}
	if !o.given["seconds"] {
		p.Seconds = cmp.Or(c.seconds, p.Seconds)
	}
	if !o.given["warmup"] {
		p.Warmup = cmp.Or(c.warmup, p.Warmup)
	}
	if c.fault != noFault || c.elsewhere || o.place != atLeader {
		p.Proposers = load.AtFollower
	}
	if c.fault != noFault && !c.quick {
		p.Seconds, p.Warmup = max(p.Seconds, faultSeconds), faultWarmup
	}
	switch c.cost {
	case overwrites:
		p.State, p.Seconds = overwrittenState, max(p.Seconds, leastOverwrite-p.Warmup)
		p.Rate = overwriteCount * overwrittenState / float64(p.Payload) / (p.Warmup + p.Seconds)
	case largeState:
		p.State, p.Warmup = c.state, 0
	case farLeader:
		p.Proposers = load.AtFollower
	case restarts:
		p.Proposers, p.Seconds = load.AtFollower, max(p.Seconds, leastRestart)
	case besideImport:
		p.Structures, p.ImportPayload, p.ImportRate = 2, importPayload, c.importRate
	}
	return p
}

// skipError says why a case cannot run where the nodes are.
type skipError string

func (e skipError) Error() string { return string(e) }

const (
	errLossless    skipError = "proxies lose no packets of TCP: this case needs namespaces, and so root"
	errUncounted   skipError = "proxies neither count nor queue packets: this case needs namespaces, and so root"
	errWindowless  skipError = "proxies hide TCP's congestion window: -tcp needs namespaces, and so root"
	errShaped      skipError = "it needs a link with a set delay, rate or loss, and a host's network is never changed"
	errCut         skipError = "it needs a link that can be cut, and a host's network is never changed"
	errCounted     skipError = "it counts bytes on the emulated line, which real hosts lack"
	errAllVote     skipError = "it needs a node without a vote in each data center"
	errUnprotected skipError = "this system's driver has no TLS, which -secure asks for"
	errTwoSites    skipError = "it needs three data centers"
)

// isSkip reports whether a case has not run because the network or the system cannot do it.
func isSkip(err error) bool {
	_, skipped := errors.AsType[skipError](err)
	return skipped || errors.Is(err, load.ErrUnsupported)
}

func (c *wanCase) countsBytes() bool {
	return c.cost == overwrites || c.cost == largeState || c.cost == idleTraffic
}

// setup chooses the peers' settings. Cases that count bytes or watch a site catch up need each node to get the changes.
func (c *wanCase) setup() compare.Setup {
	if c.cost == largeState {
		return compare.LargeSetup
	}
	if c.countsBytes() || c.clients || c.fault == cutOff {
		return compare.PlainSetup
	}
	return compare.WANSetup
}

// initialWindow is what Linux's TCP sends at once after a pause, in bytes.
const initialWindow = 10 * 1448

// caveat says how the TCP of an emulated network limits the meaning of a system's figures, or returns "".
func (c *wanCase) caveat(network *wan.Report, system string) string {
	needsBBR := c.link.Loss > 0 || c.payload > initialWindow && c.tcp != wan.KeepWindow
	switch {
	case network == nil:
	case network.Mode == wan.Proxies:
		return "Proxies hide TCP's congestion window. On a real link, bursts over 14 KB can take several round trips more. To measure that, run as root or on real hosts."
	case needsBBR && !network.BBR && compare.IsCopyCat(system):
		return "The nodes ran without BBR, which lossy links and occasional changes over 14 KB need."
	}
	return ""
}

// behindProxies returns a skipError if the case needs namespaces.
func (c *wanCase) behindProxies() error {
	switch {
	case c.link.Loss > 0:
		return errLossless
	case c.tcp != wan.StockTCP:
		return errWindowless
	case c.countsBytes() || c.cost == besideImport:
		return errUncounted
	}
	return nil
}

// onHosts returns a skipError if the case cannot run on real hosts in so many data centers.
func (c *wanCase) onHosts(centers int) error {
	shaped := c.link != wan.Link{} && !c.stream // a case that compares with a plain stream takes a link as it is
	switch {
	case shaped || c.ownTrips:
		return errShaped
	case c.fault == cutOff || len(c.steps) > 0:
		return errCut
	case c.countsBytes():
		return errCounted
	case c.cost == farLeader && centers < 3:
		return errTwoSites
	}
	return nil
}
