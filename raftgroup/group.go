package raftgroup

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

const (
	// maxBatchBytes is the payload of one batch entry, unless one proposal is
	// larger. Beyond some 100 KiB the cost per proposal does not fall any more,
	// while the latency of what shares a link rises. With its header and lengths
	// it fits into one of the transport's pieces of 256 KiB.
	maxBatchBytes = 192 << 10
	// maxAppendsInFlight is how many small batches a replica has on their way to
	// its own disk before it holds proposals back: one being synced, one being
	// collected. What comes meanwhile goes into the next batch; full batches do
	// not wait.
	maxAppendsInFlight = 2

	maxMessageBytes   = 240 << 10 // of entries in one append message: it travels in one piece
	maxInflightBytes  = 64 << 20  // 64 MiB at 300 ms is 200 MB/s for one follower
	maxInflight       = 512       // messages
	maxUncommitted    = 128 << 20
	maxMailboxBytes   = 64 << 20 // from the network; above, messages are dropped and raft sends again
	maxCommittedBytes = 1 << 20  // handed out to be applied at once; when a step has applied as many, it ends
)

// Group is this node's replica of one raft group. Its state is worked on by
// one worker at a time, from the host's pool, and needs no lock; everybody
// else talks to it by posting events.
type Group struct {
	host    *Host
	key     id.Group // the incarnation is zero until a prepared replica is started
	localID uint64   // number in the log store
	self    id.Replica
	log     *slog.Logger

	mailbox mailbox

	// Written by the step, read by anyone.
	applied        atomic.Uint64               // apply cursor: all entries up to here are committed and durable here
	newestSnapshot atomic.Pointer[SnapshotRef] // newest snapshot held
	status         atomic.Pointer[GroupStatus]
	unwritten      atomic.Int64 // bytes of the entries in appends
	first          atomic.Bool  // it is the catalog's: births wait for its commits, and give up after seconds

	files snapshotFiles

	// Owned by the step, from here on.
	now     time.Time // when the step began
	record  grouppb.Replica
	genesis Genesis
	state   *grouplog.State // as of the apply cursor
	failure error           // why this replica has stopped; nil: it has not

	// Raft, and what it has said.
	rn        *raft.RawNode // nil while prepared
	store     *groupStorage
	role      raft.StateType
	lead      uint64
	lastIndex uint64            // handed to the log store
	hardState *raftpb.HardState // newest, perhaps not submitted

	appends     []*pendingAppend // not durable yet, oldest first
	synced      bool             // one has become durable since propose has looked
	unanswered  int32            // so many of the first appends are with the log store, which answers each
	onLogAnswer func(error)      // postLogAnswer, made once
	tail        tail             // of the log, in bytes

	subs           []*Subscription // in the order in which they came: a replay must not depend on map order
	bySession      map[uint64]*Subscription
	byNonce        map[[16]byte]*Subscription // of the SessionOpens under way; nil: who asked has gone
	orphanSessions orphanSessions

	*activeState // nil between two steps of a replica that rests, most of the time
	*leaderState // the same, of one that does not lead

	// Clocks, elections, and rest.
	raftClock     raftClock
	sentReads     sentReads
	leaderContact leaderContact
	ledTerm       uint64 // newest term in which this replica has led
	quietness     quietness
	quietGroup    *quietGroup // nil: it does not rest; guarded by the host's watch
	tickIndex     int         // place among the groups that tick, guarded by the host; -1: it does not

	// What GroupStatus shows.
	lastError  error
	leaveWaits string            // why the leader does not take this replica from a node that leaves; as it said last
	shownAt    uint64            // commit index plus applied index of the status shown
	toldIndex  uint64            // committed when raft began here: the log has told of it before
	shownConf  *raftpb.ConfState // whose members it shows

	statusDirty      bool // something that GroupStatus shows has changed
	retired          bool // removed from this node
	awaitingSnapshot bool // the snapshot that the log starts after is not usable yet
	hardDirty        bool // only the commit index of hardState is newer than what was submitted
	diskFull         bool // appends wait, and raft stands still
	quorumLost       bool // no leader was known for so long that it was said
	catchingUp       bool // committed entries are left for the next step: raft would read them all before it asked to lead
	listed           bool // among the host's, guarded by the host

	pause         uint8 // between heartbeats, in ticks, as the leader has announced it (group_slowclock.go); 0: none
	campaignTicks uint8 // ticks for which this replica, of a group just born, asks to lead
}

// run is the step: it takes what is in the mailbox, works it off and lets
// raft's effects out. The host calls it from one worker at a time.
func (g *Group) run(now time.Time) {
	m := &g.mailbox
	m.mu.Lock()
	events, ticks := m.events, int(m.ticks)
	m.events, m.spare = m.spare[:0], nil
	m.ticks, m.due, m.hinted = 0, false, false
	g.countMail(-m.bytes)
	m.mu.Unlock()

	g.now = now
	g.restoreActiveState()
	g.contain(func() { g.step(events, ticks) })

	worked := g.lead != raft.None && len(g.relays) == 0 && (len(events) > 0 || ticks == 0)
	skipTicks := g.ticksToSkip()
	// Its next tick must not wait for a pause more: the heartbeat is due then, or a time-out may be.
	pausing := skipTicks > 0 && (g.isLeader() || slices.ContainsFunc(g.subs, func(s *Subscription) bool { return s.prop.Unsettled() > 0 }))
	awaitsCommit := !g.isLeader() && g.acked.index > g.hardState.GetCommit()
	if g.quietness.quiet {
		g.releaseActiveState()
	}
	clear(events)
	m.mu.Lock()
	m.busy, m.skipTicks, m.awaitsCommit = worked && !pausing, skipTicks, awaitsCommit
	if !g.quietness.quiet {
		m.spare = events[:0]
	}
	again := m.wantsStep() && !m.closed
	m.scheduled = again
	m.mu.Unlock()
	if again {
		g.host.enqueue(g)
	}
}

// contain turns a panic of raft into the failure of this replica alone.
func (g *Group) contain(f func()) {
	defer func() {
		r := recover()
		if r == nil {
			return
		}
		if g.failure != nil { // fail says nothing more
			g.log.Error("panic in a replica that has stopped", "panic", r)
		}
		g.fail(fmt.Errorf("%w: %v", ErrGroupFailed, r))
	}()
	f()
}

// step works off events and ticks, in this order: what came in, raft's clock, what waits for
// time to pass, and what subscriptions propose. Then drainReady lets out what raft makes of it.
// A replica that has stopped, or that raft does not run on yet, only answers.
func (g *Group) step(events []event, ticks int) {
	for i := range events {
		g.contain(func() { g.handle(&events[i]) }) // somebody may wait for those behind it
	}
	if g.failure != nil || g.rn == nil {
		g.fetchAwaitedSnapshot()
		g.settleStopped()
		g.publishStatus(ticks > 0)
		return
	}
	g.commitHinted()
	if g.quietness.quiet {
		ticks = 0 // of before it fell quiet
	}
	switch {
	case g.diskFull:
	case g.isWritingItsVote(): // its time-out begins when it has asked or answered, or slow disks would never elect
	case !g.catchingUp || g.isLeader(): // else an election might be due
		for range g.raftTicks(ticks) {
			g.rn.Tick()
		}
	case g.lead != raft.None && g.now.Sub(g.leaderContact.heardAt) >= g.silenceLimit():
		g.forgetLeader() // others may have this vote
	}
	g.heartbeats.ticking = ticks > 0
	if ticks > 0 {
		g.onTick()
	}
	g.takeInboxes()
	g.propose()
	g.drainReady()
	g.hintCommits()
	g.flushRelayed()
	if ticks > 0 {
		g.heartbeats.tick()
		g.tickQuiet()
	}
	if g.quietness.quiet && !g.isIdle() {
		g.wakeUp(id.Node{})
	}
	g.publishStatus(ticks > 0)
}

// handle takes one event.
func (g *Group) handle(e *event) {
	switch {
	case e.call != nil:
		e.call()
	case e.appended != nil:
		g.onAppended(e.appended.err)
	case e.hint != nil:
		if e.hint.isNewer(g.commitHint) {
			g.commitHint = *e.hint
		}
	case e.message != nil:
		g.onMessage(e.message, e.from)
	}
}

// drainReady lets out what raft has decided, until it has nothing more to say, or much was
// applied: then the groups that wait for a worker have their turn, and another step goes on.
func (g *Group) drainReady() {
	g.catchingUp = false
	for before := g.tail.bytes; g.failure == nil && !g.diskFull && g.rn.HasReady(); {
		if g.tail.bytes-before >= maxCommittedBytes {
			g.catchingUp = true
			g.schedule()
			g.host.net.Flush() // what the worker's steps before this one have sent has waited long enough
			return
		}
		rd := g.rn.Ready()
		g.extendHistory(&rd)
		g.leader.routes.forgetFlows()
		if rd.SoftState != nil {
			g.onSoftState(rd.SoftState)
		}
		g.onReadStates(&rd)
		var applies, voteRequests []*raftpb.Message
		for _, m := range rd.Messages {
			switch {
			case m.GetTo() == raft.LocalAppendThread:
				g.append(m)
			case m.GetTo() == raft.LocalApplyThread:
				applies = append(applies, m)
			case m.GetType() == raftpb.MsgVote:
				voteRequests = append(voteRequests, m)
			default:
				g.send(m)
			}
		}
		g.respondWhenDurable(voteRequests) // see isWritingItsVote
		for _, m := range applies {
			g.apply(m)
		}
		// Go runs first whom it has woken last. That is to be the log's committer: the disk then works while consumers do.
		g.submitAppends()
		if g.failure == nil {
			g.propose()
		}
	}
}

// onSoftState follows a change of the leader, or of this replica's role.
func (g *Group) onSoftState(s *raft.SoftState) {
	changed := s.Lead != g.lead
	if g.role == raft.StateLeader && s.RaftState != raft.StateLeader {
		g.tellNotLeading()
	}
	if s.RaftState == raft.StateLeader {
		g.ledTerm = g.term()
	}
	g.countCampaign(s)
	g.role, g.lead, g.statusDirty = s.RaftState, s.Lead, true
	if s.Lead != raft.None {
		g.earlyCampaign.leader = id.Replica(s.Lead)
	}
	g.leader.onRole(g, s.RaftState == raft.StateLeader)
	if changed && s.Lead != raft.None {
		g.log.Debug("leader changed", "leader", s.Lead, "role", s.RaftState.String())
		g.proposeAgain()
		for _, sub := range g.subs {
			if sub.machine != nil {
				sub.machine.reads.askAgain()
			}
		}
	}
	if changed {
		g.pause = 0
		g.noteLeader()
	}
}

// noteError has GroupStatus show what last went wrong, of what the replica survives.
func (g *Group) noteError(err error) { g.lastError, g.statusDirty = err, true }

// fail stops this replica for good; the process and the other groups go on.
func (g *Group) fail(err error) {
	if g.failure != nil {
		return
	}
	if !errors.Is(err, ErrGroupFailed) {
		err = fmt.Errorf("%w: %w", ErrGroupFailed, err)
	}
	g.failure, g.lastError, g.statusDirty = err, err, true
	g.quorumLost = false // it would not hear when that ends
	g.log.Error("replica stopped", "error", err)
	g.forgetAppends()
	g.refuseWaiting()
	if g.role == raft.StateLeader {
		g.tellNotLeading()
	}
	g.stopResting()
	if g.state != nil {
		g.applied.Store(g.state.Index) // it may stop while it applies, and what is settled is to be delivered
	}
	g.publishStatus(false) // first: deliveries look there
	for _, sub := range g.subs {
		sub.report(fmt.Errorf("group %s: %w", g.key, err))
		sub.notify()
	}
}

// refuseWaiting tells all who wait for an answer of this replica why none comes.
func (g *Group) refuseWaiting() {
	for _, n := range g.waitingNonces() {
		if w, ok := g.recordWaiters[n]; ok {
			delete(g.recordWaiters, n)
			w.done(grouplog.Outcome{}, g.failure)
		}
	}
	g.answerConfirmations()
}

// isLeader reports whether this replica leads, as far as it knows. One that stands still for
// want of room does not: others lead instead, and it hears nothing of them. That is as of the last
// drainReady: who speaks as the leader past raft asks leadsNow.
func (g *Group) isLeader() bool {
	return g.rn != nil && g.role == raft.StateLeader && g.failure == nil && !g.diskFull
}

// leadsNow is isLeader, unless a message or a tick of this very step has ended that.
func (g *Group) leadsNow() bool {
	if !g.isLeader() {
		return false
	}
	st := g.rn.BasicStatus()
	return st.RaftState == raft.StateLeader && st.GetTerm() == g.ledTerm
}

// proposeRecord proposes a record of any kind but a batch. A nil error
// promises nothing: whoever needs it to happen proposes again.
func (g *Group) proposeRecord(kind grouplog.Kind, body protoMessage) error {
	data, err := grouplog.EncodeRecord(kind, body)
	if err != nil {
		return err
	}
	return g.proposeData(data)
}

// proposeData proposes an encoded entry.
func (g *Group) proposeData(data []byte) error {
	if g.isLeader() {
		grouplog.StampClock(data, g.clock())
	}
	if err := g.rn.Propose(data); err != nil {
		return fmt.Errorf("group %s: propose: %w", g.key, err)
	}
	return nil
}

// clock is the leader's clock for the next entry: never behind the log's. Where that is
// ahead, as after a leader whose clock was wrong, it goes on at half the speed until the
// time has caught up: what the log keeps for new replicas, it keeps for minutes of its clock.
func (g *Group) clock() int64 {
	d := &g.leader
	floor := d.clockBase + int64(g.now.Sub(d.clockBaseAt)/2)
	if d.clockBaseAt.IsZero() || g.state.Clock > floor {
		d.clockBase, d.clockBaseAt, floor = g.state.Clock, g.now, g.state.Clock
	}
	return max(g.host.cfg.Wall().UnixNano(), floor)
}

// onTick does what waits for time to pass.
func (g *Group) onTick() {
	g.expireProposals()
	if g.diskFull {
		g.resumeAppends()
		g.leaderContact.tick(g)
		return
	}
	g.raftClock.tick(g)
	g.suspectRefusedLeader()
	g.campaignEarly()
	g.watchQuorum()
	g.campaignAtBirth()
	g.expireWaiters()
	g.tickSessions()
	g.snaps.tick(g)
	g.leader.tick(g)
	g.leaderContact.tick(g)
}
