package load

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// System is what is measured. The opener of a system is handed a Load, asks it
// for the Consumer of each node and structure, and has each consumer told what
// is applied there.
type System interface {
	// Leader is the node that leads a structure's group now, so that proposers
	// can be put there, or away from it.
	Leader(structure int) (node int, err error)
	// Propose hands over a payload, which belongs to the system from then on.
	// It blocks when the system pushes back, and is called by one goroutine for
	// each pair of node and structure. An error ends that lane.
	Propose(node, structure int, payload []byte) error
	// Close ends the system. When it returns, no Consumer is called any more.
	Close() error
}

// Keeper is a System that tells of its snapshots.
type Keeper interface {
	// Kept reports whether every node has a snapshot of a structure on its disk.
	Kept(structure int) bool
}

// ErrUnsupported says that a system has nothing like what the plan asks for.
var ErrUnsupported = errors.New("the system cannot do that")

// Load is one run: its lanes, its consumers and its clock.
type Load struct {
	plan      Plan
	consumers []*Consumer // structure*seats + seat
	lanes     []*lane
	latencies []*latencies
	template  []byte // random bytes that payloads are cut from

	unordered  bool
	unwatched  bool   // see Unwatched
	behind     uint64 // changes that subscribers lacked at the end
	nodesReady func()
	sentBefore map[uint64]uint64 // by lane's tag: the last number of an earlier load
	limit      uint64            // of what each lane sends; 0: none

	epoch      time.Time
	start, end int64          // of the window of measuring, in nanoseconds since epoch
	stop       chan struct{}  // closed: the load ends
	cut        atomic.Bool    // see CutShort
	proposing  sync.WaitGroup // the lanes
	left       uint64         // what had not come back when Run ended

	// Of a node in a process of its own.
	proposer      *int  // see ProposeAt and ShareOf
	leaders       []int // by structure; see ShareOf
	lostElsewhere uint64

	warnings atomic.Uint64
	first    atomic.Pointer[error] // the first thing that went wrong
}

// New prepares a run. The plan must be valid.
func New(plan Plan) *Load {
	l := &Load{plan: plan, unordered: plan.Blocking, epoch: time.Now(), stop: make(chan struct{})}
	seats := plan.Seats()
	l.consumers = make([]*Consumer, plan.Structures*seats)
	for s := range plan.Structures {
		for i := range seats {
			l.consumers[s*seats+i] = newConsumer(l, i, s)
		}
	}
	l.template = template(plan)
	return l
}

// template makes what payloads are cut from: random bytes, so that a system that
// compresses gains nothing, or words. The seed is fixed: all runs send the same.
func template(plan Plan) []byte {
	var seed [32]byte
	copy(seed[:], "payloads of the load generator")
	source := rand.NewChaCha8(seed)
	t := make([]byte, max(templateBytes, slabBytes(plan.Payload), plan.ImportPayload))
	if !plan.Words {
		_, _ = source.Read(t) // it never fails
		return t
	}
	for at := 0; at < len(t); {
		at += copy(t[at:], words[source.Uint64()%uint64(len(words))])
	}
	return t
}

// words are those of records as programs write them.
var words = strings.SplitAfter(`{"id":,"name":,"address":,"created":,"updated":,"state":"open",state":"closed",`+
	`true,false,null,2026-01-01T00:00:00Z,customer,order,invoice,warehouse,quantity,price,currency,EUR,USD,`+
	`north,south,east,west,first,second,third,description,reference,"},`, ",")

// Plan is what the run does.
func (l *Load) Plan() Plan { return l.plan }

// Consumer is the receiving end of a structure at a seat. The first seats are
// those of the nodes, one each, and receive what their nodes propose; the
// others, on node seat modulo Nodes, only look on.
func (l *Load) Consumer(seat, structure int) *Consumer {
	return l.consumers[structure*l.plan.Seats()+seat]
}

// Unordered says that the system does not keep the order of one proposer's
// outstanding proposals: then only losses and repetitions are errors. To be
// called before Run, by the opener.
func (l *Load) Unordered() { l.unordered = true }

// NodesReady is called by the opener between the start of the nodes and the
// creation of the structures, so that the two can be told apart. What was
// registered with OnNodesReady is called.
func (l *Load) NodesReady() {
	if l.nodesReady != nil {
		l.nodesReady()
	}
}

// OnNodesReady registers what NodesReady calls. Before the system is opened.
func (l *Load) OnNodesReady(f func()) { l.nodesReady = f }

// Continue has the lanes go on numbering after those of an earlier load on the
// same structures, whose system was closed and opened again on what it had
// stored. To be called before the system is opened again.
func (l *Load) Continue(earlier *Load) {
	l.sentBefore = make(map[uint64]uint64, len(earlier.lanes))
	for tag, n := range earlier.sentBefore {
		l.sentBefore[tag] = n
	}
	for _, ln := range earlier.lanes {
		l.sentBefore[ln.tag] = ln.sent.Load()
	}
	for _, c := range l.consumers {
		c.resuming = true
	}
}

// Restarted tells a node's new process how many proposals its predecessor has Sent, because the system may replay them.
// Call it before the system is opened.
func (l *Load) Restarted(node int, sent uint64) {
	l.sentBefore = map[uint64]uint64{laneTag(l.plan, node, 0): sent}
}

// Sent is the number of the last proposal that this process has made to the first structure.
func (l *Load) Sent() uint64 {
	if len(l.lanes) == 0 {
		return 0
	}
	return l.lanes[0].sent.Load()
}

// Warn counts something that the system complained about, beside proposals
// that failed. It may be called from any goroutine.
func (l *Load) Warn(err error) {
	l.warnings.Add(1)
	l.note(err)
}

func (l *Load) note(err error) { l.first.CompareAndSwap(nil, &err) }

// now is never 0, which stands for no time.
func (l *Load) now() int64 { return int64(time.Since(l.epoch)) + 1 }

// Age is the time since New.
func (l *Load) Age() time.Duration { return time.Duration(l.now()) }

// Hooks are called by Run, from its own goroutine. Any of them may be nil.
type Hooks struct {
	Start    func()                                // the window of measuring begins
	Progress func(elapsed time.Duration, n uint64) // every second of the load: operations done since it began
	End      func()                                // the window has ended
}

// drainTime is how long Run waits for what is still outstanding at the end.
const drainTime = 20 * time.Second

// Run puts the load on the system, from the beginning of the warm-up until
// what was sent has come back. Cancelling the context ends it early, with its cause.
func (l *Load) Run(ctx context.Context, sys System, hooks Hooks) error {
	if err := l.place(ctx, sys); err != nil {
		return err
	}
	began := l.now()
	l.start = began + int64(l.plan.Warmup*float64(time.Second))
	l.end = l.start + int64(l.plan.Seconds*float64(time.Second))
	measured := slices.DeleteFunc(slices.Clone(l.lanes), func(ln *lane) bool { return l.plan.isImport(ln.structure) })
	for i, ln := range measured {
		ln.pace(began, l.plan.Rate, i, len(measured))
	}
	for _, ln := range l.lanes[len(measured):] {
		ln.pace(began, l.plan.ImportRate, 0, 1)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if !l.plan.Blocking {
		l.propose(sys)
	} else if err := l.startCallers(ctx, sys); err != nil {
		return err
	}
	// The lanes are not waited for: one whose system has stopped taking
	// proposals comes back only when that is closed.
	defer close(l.stop)
	if err := l.watch(ctx, began, hooks); err != nil {
		return err
	}
	if err := l.drain(ctx, time.After(drainTime)); err != nil {
		return err
	}
	if l.left = l.unfinished(); l.left > 0 {
		l.note(fmt.Errorf("%w: %d of them, %v after the last was due", errUnfinished, l.left, drainTime))
	}
	return l.catchUp(ctx)
}

// CutShort ends the window of a load that is not blocking: Run then waits only for the proposals in flight. Of its
// Outcome, only the errors and latencies hold. CutShort may be called from any goroutine.
func (l *Load) CutShort() { l.cut.Store(true) }

// errUnfinished says that a system leaves its proposers without an answer.
var errUnfinished = errors.New("proposals have not come back")

// Fill puts n proposals on the system, as fast as the plan's window allows, and
// waits until all have been settled. Nothing is measured. It takes Run's place.
func (l *Load) Fill(ctx context.Context, sys System, n uint64) error {
	if err := l.place(ctx, sys); err != nil {
		return err
	}
	l.start, l.end = never, never
	l.limit = max(1, n/uint64(len(l.lanes)))
	l.propose(sys)
	defer close(l.stop)
	return l.drain(ctx, nil)
}

// propose starts the lanes.
func (l *Load) propose(sys System) {
	for _, ln := range l.lanes {
		l.proposing.Go(func() { ln.propose(sys) })
	}
}

// never is a time that does not come.
const never = 1 << 62

// place makes the lanes: the leaders are known only now. Outstanding proposals
// are dealt evenly; when there are fewer than lanes, the other structures idle.
func (l *Load) place(ctx context.Context, sys System) error {
	type seat struct{ node, structure int }
	var seats []seat
	for s := range l.plan.Structures {
		if l.plan.Proposers == AtAll {
			for n := range l.plan.Subscribed() {
				seats = append(seats, seat{n, s})
			}
			continue
		}
		node, err := l.proposerOf(ctx, sys, s)
		if err != nil {
			return err
		}
		seats = append(seats, seat{node, s})
	}
	lanes := min(len(seats), l.plan.Outstanding)
	for i := range lanes {
		if l.proposer != nil && seats[i].node != *l.proposer {
			continue // another process runs this lane
		}
		window := l.plan.Outstanding / lanes
		if i < l.plan.Outstanding%lanes {
			window++
		}
		ln := newLane(l, seats[i].node, seats[i].structure, window)
		l.lanes = append(l.lanes, ln)
		l.Consumer(ln.node, ln.structure).take(ln, l.latenciesOf(ln))
	}
	return nil
}

// electionTime is how long a structure may be without a leader before the load begins.
const electionTime = 30 * time.Second

// leaderOf waits for a structure's leader: on a busy machine one may just have lost its lead.
func leaderOf(ctx context.Context, sys System, structure int) (int, error) {
	late := time.After(electionTime)
	for {
		node, err := sys.Leader(structure)
		if err == nil {
			return node, nil
		}
		if errors.Is(err, ErrUnsupported) {
			return 0, err
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-late:
			return 0, err
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		}
	}
}

// ProposeAt puts each structure's one proposer on a node, whoever leads. To be called before Run.
func (l *Load) ProposeAt(node int) { l.proposer = &node }

// ShareOf places proposers as the plan says, given each structure's leader, and runs only
// those of one node. Call it before Run.
func (l *Load) ShareOf(node int, leaders []int) { l.proposer, l.leaders = &node, leaders }

// proposerOf is the node of a structure's one proposer.
func (l *Load) proposerOf(ctx context.Context, sys System, structure int) (node int, err error) {
	switch {
	case l.leaders != nil:
		node = l.leaders[structure]
	case l.proposer != nil:
		return *l.proposer, nil
	default:
		if node, err = leaderOf(ctx, sys, structure); err != nil {
			return 0, fmt.Errorf("leader of structure %d: %w", structure, err)
		}
	}
	if l.plan.Proposers == AtFollower {
		// Spread over the followers.
		node = (node + 1 + structure%(l.plan.Nodes-1)) % l.plan.Nodes
	}
	if node >= l.plan.Subscribed() {
		node = structure % l.plan.Subscribed() // only subscribers propose
	}
	return node, nil
}

// watch waits for the window to begin and to end, and tells of progress.
func (l *Load) watch(ctx context.Context, began int64, hooks Hooks) error {
	begin := time.NewTimer(time.Duration(l.start - l.now()))
	defer begin.Stop()
	end := time.NewTimer(time.Duration(l.end - l.now()))
	defer end.Stop()
	second := time.NewTicker(time.Second)
	defer second.Stop()
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-begin.C:
			call(hooks.Start)
		case <-end.C:
			call(hooks.End)
			return nil
		case <-second.C:
			if l.cut.Load() {
				call(hooks.End)
				return nil
			}
			if hooks.Progress != nil {
				hooks.Progress(time.Duration(l.now()-began), l.done())
			}
		}
	}
}

func call(f func()) {
	if f != nil {
		f()
	}
}

// done counts what was settled since Run began.
func (l *Load) done() (n uint64) {
	for _, ln := range l.lanes {
		n += ln.done.Load() - ln.first + 1
	}
	return n
}

// drain waits until everything that was due has been sent and has come back, so
// that it enters the histograms, or until it is too late.
func (l *Load) drain(ctx context.Context, late <-chan time.Time) error {
	look := time.NewTicker(time.Millisecond)
	defer look.Stop()
	for slices.ContainsFunc(l.lanes, (*lane).busy) {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-late:
			return nil
		case <-look.C:
		}
	}
	return nil
}

// unfinished counts what has not come back.
func (l *Load) unfinished() (n uint64) {
	for _, ln := range l.lanes {
		n += ln.outstanding()
	}
	return n
}

// stopped reports whether the load has ended.
func (l *Load) stopped() bool {
	select {
	case <-l.stop:
		return true
	default:
		return false
	}
}
