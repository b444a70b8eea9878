package subscription

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/position"
)

// progress is what delivery publishes of a state machine, and what proposals, reads and sessions wait on.
type progress struct {
	link   *link
	ctx    context.Context // ends with the subscription
	cancel context.CancelFunc

	applyWaiters
	abandoned atomic.Uint32 // counts the proposals whose callers have not learned the outcome
	partial   atomic.Bool   // a Durable's database may lack a part of the state, so even a local read must wait
	deadline  deadlines
	reached   highWater
	stopped   stopSignal
}

// why says why nothing is proposed or read any more.
func (p *progress) why() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ended != nil {
		return p.ended
	}
	return p.link.why()
}

// awaitIndex waits until the state machine has applied all up to an entry.
func (p *progress) awaitIndex(ctx context.Context, index uint64) error {
	if p.applied.Load() >= index {
		return nil
	}
	r := &readWaiter{index: index, done: make(chan struct{})}
	p.awaitApplied(r)
	if p.link.env.Tasks.Await(ctx, r.done) != nil {
		p.forgetRead(r)
		return p.link.explainUnloaded(ctx.Err())
	}
	return r.err
}

// highWater is the newest position whose effect a reader may have seen. It is raised before the
// state machine is called, since readers can see an effect before that call returns.
type highWater struct {
	mu sync.Mutex
	at position.Parts
}

func (h *highWater) raise(to position.Parts) {
	h.mu.Lock()
	if to.Index >= h.at.Index {
		h.at = to
	}
	h.mu.Unlock()
}

// reach raises the high-water mark to a cursor's state.
func (m *machine) reach(at *grouplog.State) {
	m.progress.reached.raise(position.PartsOf(at.Position(m.cluster, position.CallLast)))
}

func (h *highWater) position() api.Position {
	h.mu.Lock()
	at := h.at
	h.mu.Unlock()
	return api.Position(position.New(at))
}

// enter prepares the machine for the delivery e, which led to the state at, and may reduce e.
func (m *machine) enter(at *grouplog.State, e *grouplog.Delivery, session uint64) {
	if m.batcher != nil && e.Kind != grouplog.DeliverPayloads {
		m.applyBatch() // this entry may cause other calls
	}
	m.reach(at)
	if m.resume.skipping {
		m.skipEntry(at, e)
	}
	if e.Kind != grouplog.DeliverBase {
		m.beginEntry(at, e)
	}
	isRequest := at.Request != nil && at.Request.Index == at.Index
	isAhead := m.resume.covers(at.Index+1, position.CallTimer) // its database has later entries
	if (isRequest || e.Invited != 0) && !isAhead {
		m.obstacles.capturing.Store(true)
		defer m.obstacles.capturing.Store(false)
		if !m.resume.covers(at.Index, position.CallLast) {
			m.savePosition(at)
		}
		m.takeRound(at, session, e.OnlyDigests && e.Invited != session)
	}
}

// jumped notes that the machine has the state of a snapshot.
func (m *machine) jumped(at *grouplog.State) {
	m.reach(at)
	m.replay.noteLoaded(at)
	m.savePosition(at)
	m.skipped(at.Position(m.cluster, position.CallLast))
}

func (m *machine) skipped(through api.Position) {
	if p := m.cfg.Progress; p != nil {
		p.Skipped(through)
	}
}
