package hostenv

import (
	"context"
	"io"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/internal/sys/budget"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
)

// Env holds the services of one host. All its methods are safe for concurrent use.
type Env struct {
	Config // with defaults filled in; read-only

	FixedTail  bool // CompactionTail is explicit, so no more log stays for lagging readers
	FixedPause bool // SlowClockPause is explicit, so overload does not lengthen it

	Ctx             context.Context // of calls and fetches: ends when the host closes
	WorkersDone     chan struct{}   // closed: no worker runs any more
	Jobs            sched.Jobs
	Proposals       *budget.Pool // see Config.MaxPending
	Replies         sync.Pool    // of package subscription; not global, because channels cannot leave a synctest bubble
	Subscriptions   atomic.Int64 // started and not ended
	OverlappedReads atomic.Int32 // read rounds that run beside their subscription's next one
	KeyPolls        atomic.Int32 // in flight before key rotations
	DiskFull        atomic.Bool  // as of the last tick or refused append
	Leaving         atomic.Bool  // this node must not hold replicas any more
	Stopping        atomic.Bool  // this node is shutting down, and must not become a leader

	LocalReads, RemoteReads atomic.Uint64 // read barriers under a read delay, without and with a round trip
	ReplacedChanges         atomic.Uint64 // that running subscribers have missed by loading a snapshot

	cancel        context.CancelFunc
	peerWarnings  peerWarnings               // of nodes whose messages are refused
	nodes         atomic.Pointer[[]api.Node] // nil since a tick: see liveNodes
	stalled       sync.Map                   // id.Node to time.Time: when a snapshot last did not come from there
	stalledCalls  sync.Map                   // the same, for the answer to a question that goes round
	slowNeighbors slowNeighbors
	logProbe      atomic.Pointer[LogProbe] // to which the log owes an answer; nil: it owes none
	randMu        sync.Mutex               // guards Random

	running sync.WaitGroup // the tasks, if they are goroutines
	mu      sync.Mutex     // guards closed
	closed  bool
}

// New fills in the defaults of cfg. It starts no goroutine.
func New(cfg Config) *Env {
	e := &Env{Config: WithDefaults(cfg), FixedTail: cfg.CompactionTail != 0, FixedPause: cfg.SlowClockPause != 0, WorkersDone: make(chan struct{}), Jobs: sched.NewJobs()}
	e.Proposals = budget.New(e.MaxPending)
	if e.Tasks == nil {
		e.Tasks = api.GoTasks{WaitGroup: &e.running}
	}
	e.Ctx, e.cancel = context.WithCancel(context.Background())
	return e
}

// Stop refuses new tasks and cancels Ctx.
func (e *Env) Stop() {
	e.mu.Lock()
	e.closed = true
	e.mu.Unlock()
	e.cancel()
}

// Wait returns when all tasks and running jobs have ended. Call Stop first.
func (e *Env) Wait() {
	e.running.Wait()
	e.Jobs.Stop()
}

// Spawn runs f as a task, unless the host closes: Close waits for what was
// begun before.
func (e *Env) Spawn(f func()) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		return false
	}
	e.Tasks.Go(f)
	return true
}

// Sleep waits, unless ctx ends: then it says why.
func (e *Env) Sleep(ctx context.Context, d time.Duration) error {
	within, cancel := e.Tasks.Within(ctx, d)
	defer cancel()
	_ = e.Tasks.Await(within, nil)
	return context.Cause(ctx)
}

// Backoff is pace.Backoff on the host's clock.
func (e *Env) Backoff(ctx context.Context, first, longest time.Duration) iter.Seq[int] {
	return pace.Clock(e.Sleep).Backoff(ctx, first, longest)
}

// ReadRandom fills b.
func (e *Env) ReadRandom(b []byte) error {
	e.randMu.Lock()
	defer e.randMu.Unlock()
	_, err := io.ReadFull(e.Random, b)
	return err
}

// Jitter is some part of a pause; all of it where there is no randomness.
func (e *Env) Jitter(pause time.Duration) time.Duration {
	var b [1]byte
	if e.ReadRandom(b[:]) != nil {
		return pause
	}
	return pause * time.Duration(1+int(b[0])) / 256
}

// CurrentIncarnation is that of this process now.
func (e *Env) CurrentIncarnation() uint64 {
	if e.RaisedIncarnation == nil {
		return e.Incarnation
	}
	return max(e.Incarnation, e.RaisedIncarnation())
}
