package scenario

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/measure"
	"github.com/copycat-replication/copycat/bench/internal/remote"
	"github.com/copycat-replication/copycat/bench/internal/report"
	"github.com/copycat-replication/copycat/bench/internal/wan"
)

// testbed is where the nodes of one run stand: on an emulated network, or on real hosts.
type testbed struct {
	layout      layout
	nodes       []remote.Node // data center by data center
	start       starter
	credentials *remote.Credentials
	machine     measure.Machine // of the first node
	stream      float64         // bytes per second of a plain TCP connection from the first node; 0: not measured
	close       func() error

	net    *wan.Net    // nil on real hosts
	before *wan.Report // its links at rest
}

func (b *testbed) resetCounters() {
	if b.net != nil {
		b.net.ResetCounters()
	}
}

// wanRun is one run of a case.
type wanRun struct {
	wanCase
	o      *wanOptions
	plan   load.Plan
	bed    *testbed
	nodes  *processes
	term   uint64 // before the load
	result *wanResult
	stderr io.Writer
}

// once measures a case with new nodes.
func (o *wanOptions) once(ctx context.Context, c wanCase, prepare preparer, stderr io.Writer) (_ *wanResult, err error) {
	began := time.Now().UTC()
	bed, err := prepare(ctx, c, stderr)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, bed.close()) }()
	r := &wanRun{wanCase: c, o: o, plan: o.plan(c, len(bed.nodes)), bed: bed, nodes: &processes{stderr: stderr}, result: &wanResult{Case: c.name}, stderr: stderr}
	whole := r.plan
	whole.Seconds *= float64(r.windows())
	ctx, cancel := limit(ctx, whole)
	defer cancel()
	defer r.nodes.close()
	leader, err := r.launch(ctx)
	if err != nil {
		return nil, err
	}
	if r.term, err = r.nodes.term(); err != nil {
		return nil, err
	}
	if r.result.Protected = r.nodes.protected; bed.net == nil {
		_, _ = fmt.Fprintln(stderr, r.result.protection(o.system.name))
	}
	if o.secure && !r.result.Protected {
		return nil, errUnprotected
	}
	err = r.measure(ctx, leader)
	r.result.Machine, r.result.Began, r.result.Centers = bed.machine, began, bed.layout.names()
	r.result.Caveat = c.caveat(r.result.Network, o.system.name)
	return r.result, err
}

// preparer makes the testbed of one run. The caller closes it.
type preparer func(ctx context.Context, c wanCase, stderr io.Writer) (*testbed, error)

// windows is how many times a run lasts for its plan's seconds.
func (r *wanRun) windows() int {
	if r.cost == restarts {
		return r.plan.Nodes
	}
	return max(len(r.steps), 1)
}

// nodeFlags are those that the case adds to the system's own.
func (c *wanCase) nodeFlags() []string {
	if c.machine {
		return []string{"-api", "machine"}
	}
	if c.readDelay > 0 {
		return []string{"-read-delay", c.readDelay.String()}
	}
	return nil
}

// launch starts the nodes, and returns the one that leads.
func (r *wanRun) launch(ctx context.Context) (*process, error) {
	place, sites := remote.Place{Nodes: r.bed.nodes, Credentials: r.bed.credentials}, r.bed.layout
	switch {
	case r.cost == farLeader:
		place.FirstLeader = sites[2].name
	case r.cost == restarts:
		place.FirstLeader = sites[0].name
	case r.regions != nil: // one node creates the structure: a race among nine distant ones takes long
		place.FirstLeader, place.LeaderCenter = sites[0].name, sites[0].name
	case r.o.place == atLeader || r.clients: // else the lead is to follow the changes
		place.LeaderCenter = sites[0].name // in all runs, so that their latencies are of the same links
	}
	_, _ = fmt.Fprintf(r.stderr, "starting %d nodes\n", len(place.Nodes))
	return r.nodes.launch(ctx, launch{plan: r.plan, place: place, start: r.bed.start})
}

// measure runs the case on nodes that have started, and fills the result.
func (r *wanRun) measure(ctx context.Context, leader *process) error {
	switch {
	case r.regions != nil:
		return r.writeFromFirst(ctx)
	case r.clients:
		return r.runClients(ctx)
	case r.fault != noFault:
		return r.loadAndBreak(ctx, leader)
	case r.cost == overwrites:
		return r.overwrite(ctx, leader)
	case r.cost == largeState:
		return r.overwriteLarge(ctx, leader)
	case r.cost == idleTraffic:
		return r.idle(ctx)
	case r.cost == farLeader:
		return r.loadNearSites(ctx)
	case r.cost == restarts:
		return r.restartAll(ctx)
	}
	return r.load(ctx, leader)
}

// centerOf is the index of a node's data center.
func (r *wanRun) centerOf(n *process) int { return r.bed.layout.index(n.center) }

// firstIn is the first node of a data center.
func (r *wanRun) firstIn(center int) *process {
	return r.nodes.nodes[slices.IndexFunc(r.nodes.nodes, func(n *process) bool { return r.centerOf(n) == center })]
}

// startLoad begins the load at some nodes, and counts packets from then on.
func (r *wanRun) startLoad(proposers ...*process) error {
	r.bed.resetCounters()
	for _, n := range proposers {
		_, _ = fmt.Fprintf(r.stderr, "proposing at %s for %.0f s\n", n.name, r.plan.Warmup+r.plan.Seconds)
		if _, err := n.ask(&remote.Request{Do: remote.DoLoad}); err != nil {
			return err
		}
	}
	return nil
}

// load puts the load on, and fills the result.
func (r *wanRun) load(ctx context.Context, proposer *process) error {
	switch {
	case r.o.place != atLeader:
		proposer = r.firstIn(int(r.o.place[0] - '1'))
	case r.elsewhere:
		proposer = r.firstIn(1)
	}
	if err := r.startLoad(proposer); err != nil {
		return err
	}
	a, err := r.nodes.finish(ctx, proposer)
	if err != nil {
		return err
	}
	if err := r.take(a); err != nil {
		return err
	}
	w, sites, from := r.result, r.bed.layout, r.centerOf(proposer)
	w.Place, w.Leader = proposer.center, a.leaderCenter
	leader := from
	if r.o.place == atLeader {
		if leader = 0; w.Leader != sites[0].name {
			w.Errors.Merge(report.Errors{Warnings: 1, First: "the lead has left the first data center"})
		}
	}
	w.Nearest, w.Limits = sites.nearest(from).Microseconds(), sites.loadLimits(r.plan, from, leader)
	if r.cost == besideImport {
		w.Kind = report.KindImport
	}
	if w.Stream = r.bed.stream; w.Stream > 0 {
		link := r.link
		if r.bed.net == nil {
			link = wan.Link{} // nobody has set its rate
		}
		w.compareWithStream(link)
	}
	return nil
}

// loadNearSites has the first two data centers write equally much.
func (r *wanRun) loadNearSites(ctx context.Context) error {
	writers := []*process{r.firstIn(0), r.firstIn(1)}
	if err := r.startLoad(writers...); err != nil {
		return err
	}
	a, err := r.nodes.finish(ctx, writers...)
	if err != nil {
		return err
	}
	stolen := a.CoresOthers
	a.AddParts(a.parts)
	a.CoresOthers = stolen // the parts lack the third node and the relay, which would count as other programs
	if err := r.take(a); err != nil {
		return err
	}
	best := min(r.bed.layout.commit(0, 0), r.bed.layout.commit(1, 1))
	r.result.Kind, r.result.Leader, r.result.Limits = report.KindLatency, a.leaderCenter, &report.Limits{Latency: microseconds(best)}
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

// take fills in what was measured.
func (r *wanRun) take(measured *outcome) error {
	measured.Sites, measured.Limits = r.result.Sites, r.result.Limits
	r.result.Result = measured.Result
	if r.term > 0 {
		changes := measured.term - r.term
		r.result.LeaderChanges = &changes
	}
	return r.bed.takeNetwork(r.result)
}
