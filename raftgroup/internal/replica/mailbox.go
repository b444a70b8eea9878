package replica

import (
	"sync"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// event is what is posted to a group: a message, an answer of the log store, a commit hint, or a request.
type event struct {
	message  *raftpb.Message // from another replica, validated
	from     id.Node         // whose node it is on
	size     int             // of what came from another node; 0: it came from this one
	urgent   bool            // there is room for it that bulk does not get
	appended *appendResult
	hint     *wire.CommitHint
	request  Request
}

// appendResult is the log store's answer to an append.
type appendResult struct{ err error }

// mailbox is the queue in front of a group's step. What comes from other nodes is
// bounded in bytes; what this node posts is bounded by those who post it.
type mailbox struct {
	mu           sync.Mutex
	events       []event
	spare        []event
	bytes        int // of what came from other nodes
	ticks        uint8
	scheduled    bool
	due          bool // something is here that must not wait
	busy         bool // the last step had work: one tick may wait for the next one
	deferred     bool // the group waits for its turn: see turns.go
	hasTurn      bool // the next step is a turn, even if the group has been deferred again
	closed       bool
	hinted       bool // a commit hint is here
	awaitsCommit bool // the disk here has what is not known to be committed: a hint may change that

	// A tick that is left out takes no lock: with thousands of groups, each would wait for a cache miss.
	skippedTicks uint8         // since the last one that counted; owned by the caller of tick
	skipTicks    atomic.Uint32 // behind each tick that counts, as many may be left out: see ticksToSkip
}

// eventOverhead is what a message costs beside its bytes, roughly: most are small.
const eventOverhead = 256

// post queues an event and has the group scheduled. It reports false when the
// group is closed, or the event came from another node and the mailbox is full.
// Bulk does not fill it for what is urgent: a leader that loses acknowledgements
// and heartbeats over the proposals that others forward loses the lead.
func (g *Replica) post(e event) bool {
	m := &g.mailbox
	limit := maxMailboxBytes
	if e.urgent {
		limit += maxMailboxBytes / 4
	}
	m.mu.Lock()
	if m.closed || (e.size > 0 && m.bytes > 0 && m.bytes+e.size > limit) {
		m.mu.Unlock()
		return false
	}
	g.countMail(e.size)
	m.events = append(m.events, e)
	if e.hint != nil {
		m.hinted = true // if it commits nothing yet, the log's answer brings a step
	} else {
		m.due = true
	}
	wake := !m.scheduled && m.wantsStep()
	m.scheduled = m.scheduled || wake
	m.mu.Unlock()
	if wake {
		g.host.enqueue(g)
	}
	return true
}

// countMail counts bytes that come into the mailbox, or leave it; the caller holds its lock. Most
// are on their way to the disk, and with thousands of groups in line they may lie here for seconds.
func (g *Replica) countMail(size int) {
	if size != 0 {
		g.mailbox.bytes += size
		g.host.unwritten.Add(int64(size))
	}
}

// wantsStep reports whether what lies in the mailbox must not wait.
func (m *mailbox) wantsStep() bool { return m.due || m.hinted && m.awaitsCommit }

// PostRemote is Post for what another node said, in so many bytes.
func (g *Replica) PostRemote(size int, r Request) error {
	if !g.post(event{request: r, size: size + eventOverhead}) {
		return api.ErrBusy
	}
	return nil
}

// schedule schedules a step without an event: a subscription's inbox has something.
func (g *Replica) schedule() {
	m := &g.mailbox
	m.mu.Lock()
	wake := !m.scheduled && !m.closed
	m.due = true // if it is being stepped, once more
	if wake {
		m.scheduled = true
	}
	m.mu.Unlock()
	if wake {
		g.host.enqueue(g)
	}
}

// tick lets a tick pass. In a group with work it waits for the next step that has
// to be made anyway, but no longer than until the next one that counts: with thousands of
// groups that do something now and then, every fifth step would be for a tick alone.
// And some ticks are left out, where many groups are awake (slowclock.go): the
// group's clock goes slower, which raft does not mind (see quietness). Those that the
// host has missed before this one are among them: the other replicas' clocks went on.
func (g *Replica) tick(missed uint8) {
	m := &g.mailbox
	if uint32(m.skippedTicks+missed) < m.skipTicks.Load() {
		m.skippedTicks += missed + 1
		return
	}
	m.skippedTicks = 0
	m.mu.Lock()
	m.ticks = min(m.ticks+1, 2)                    // a node that was paused does not make up for lost time
	waits := m.busy && m.ticks == 1 && missed == 0 // one that is late has waited
	m.mu.Unlock()
	if !waits {
		g.schedule()
	}
}

// Close refuses further messages and requests.
func (g *Replica) Close() {
	g.mailbox.mu.Lock()
	defer g.mailbox.mu.Unlock()
	g.mailbox.closed = true
}
