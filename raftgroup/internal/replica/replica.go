package replica

import (
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/cadence"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/raftcodec"
	"github.com/copycat-replication/copycat/raftgroup/internal/retention"
	"github.com/copycat-replication/copycat/raftgroup/internal/snapfiles"
	"github.com/copycat-replication/copycat/raftgroup/internal/storagehealth"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/snapshot"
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

	maxMessageBytes   = raftcodec.MaxAppendBytes
	maxInflightBytes  = 64 << 20 // 64 MiB at 300 ms is 200 MB/s for one follower
	maxInflight       = 512      // messages
	maxUncommitted    = 128 << 20
	maxMailboxBytes   = 64 << 20 // from the network; above, messages are dropped and raft sends again
	maxCommittedBytes = 1 << 20  // handed out to be applied at once; when a step has applied as many, it ends
)

// Replica is this node's replica of one raft group. Its state is worked on by
// one worker at a time, from the host's pool, and needs no lock; everybody
// else talks to it by posting events.
type Replica struct {
	host    *Runtime
	key     id.Group // the incarnation is zero until a prepared replica is started
	localID uint64   // number in the log store
	self    id.Replica
	log     *slog.Logger

	mailbox mailbox

	// Written by the step, read by anyone.
	cursor         applyCursor
	newestSnapshot atomic.Pointer[snapshot.Ref] // newest snapshot held
	status         atomic.Pointer[api.GroupStatus]
	first          atomic.Bool // it is the catalog's: births wait for its commits, and give up after seconds

	files snapfiles.Files

	// Owned by the step, from here on.
	now     time.Time // when the step began
	record  grouppb.Replica
	genesis api.Genesis
	state   *grouplog.State // as of the apply cursor
	health  storagehealth.State

	// Raft, and what it has said.
	rn        *raftNode // nil while prepared
	store     *groupStorage
	role      raft.StateType
	lead      uint64
	lastIndex uint64            // handed to the log store
	hardState *raftpb.HardState // newest, perhaps not submitted

	disk appender
	tail retention.Tail // of the log, in bytes

	sessions   sessions
	timing     *timing // nil until the group or a subscription needs a feature level
	succession *succession

	*activeState // nil between two steps of a replica that rests, most of the time
	*leaderState // the same, of one that does not lead

	// Clocks, elections, and rest.
	clock         cadence.Clock
	sentReads     wire.SentReads
	leaderContact leaderContact
	ledTerm       uint64 // newest term in which this replica has led
	quietness     quietness

	// What GroupStatus shows.
	lastError error
	board     statusBoard

	statusDirty bool // something that GroupStatus shows has changed
	retired     bool // removed from this node
	quorumLost  bool // no leader was known for so long that it was said
	catchingUp  bool // committed entries are left for a later step: raft would read them all before it asked to lead
	noQuorum    bool // as the subscriptions were told

	countedIn uint8 // the last period in which activity counted this replica; owned by the caller of Runtime.Tick
}

// Key names the group.
func (g *Replica) Key() id.Group { return g.key }

// ID is the replica's ID in its group.
func (g *Replica) ID() id.Replica { return g.self }

// LocalID is the replica's number in the log store.
func (g *Replica) LocalID() uint64 { return g.localID }

// Genesis is what the group started from.
func (g *Replica) Genesis() *api.Genesis { return &g.genesis }

// Dir names the replica's snapshot files.
func (g *Replica) Dir() snapfiles.Dir {
	return snapfiles.Dir{Key: g.key, LocalID: g.localID, Files: &g.files}
}

// Logger returns a logger that names the replica.
func (g *Replica) Logger() *slog.Logger { return g.log }

// Snapshot returns the newest snapshot held, or the zero Ref.
func (g *Replica) Snapshot() snapshot.Ref {
	if ref := g.newestSnapshot.Load(); ref != nil {
		return *ref
	}
	return snapshot.Ref{}
}

// IsPrepared reports whether the replica waits for Start. Only Registry.Register may call it.
func (g *Replica) IsPrepared() bool { return g.record.Phase == grouppb.Replica_PREPARED }

// noteError has GroupStatus show what last went wrong, of what the replica survives.
func (g *Replica) noteError(err error) { g.lastError, g.statusDirty = err, true }

// fail stops this replica for good; the process and the other groups go on.
func (g *Replica) fail(err error) {
	if g.health.HasFailed() {
		return
	}
	if !errors.Is(err, api.ErrGroupFailed) {
		err = fmt.Errorf("%w: %w", api.ErrGroupFailed, err)
	}
	g.health.Fail(err)
	g.noteError(err)
	g.quorumLost = false // it would not hear when that ends
	g.log.Error("replica stopped", "error", err)
	g.disk.forgetAppends(g.host.unwritten)
	g.refuseWaiting()
	if g.role == raft.StateLeader {
		g.quietness.tellNotLeading(g)
	}
	g.quietness.stopResting(g)
	stopOwnerWatch(g)
	if g.state != nil {
		g.cursor.publish(g.state.Index) // it may stop while it applies, and what is settled is to be delivered
	}
	g.board.publishStatus(g, false) // first: deliveries look there
	for _, sub := range g.sessions.subs {
		sub.Report(fmt.Errorf("group %s: %w", g.key, err))
		sub.Notify()
	}
}

// refuseWaiting tells all who wait for an answer of this replica why none comes.
func (g *Replica) refuseWaiting() {
	g.records.abandon(func(recordWaiter) error { return g.health.Err() })
	g.reads.answerConfirmations(g)
	g.leader.rebalancer.EndMove()
	g.leader.refuseReady(g.health.Err())
}

// isRunning reports whether Raft has started and the replica has not stopped.
func (g *Replica) isRunning() bool { return g.rn != nil && !g.health.HasFailed() }

// mayStep reports whether Raft may be given input: it runs, and its output can be written.
func (g *Replica) mayStep() bool { return g.rn != nil && g.health.MayWrite() }

// isLeader reports whether this replica leads, as far as it knows. One that stands still for
// want of room does not: others lead instead, and it hears nothing of them. That is as of the last
// drainReady: who speaks as the leader past raft asks leadsNow.
func (g *Replica) isLeader() bool {
	return g.role == raft.StateLeader && g.mayStep()
}

// leadsNow is isLeader, unless a message or a tick of this very step has ended that.
func (g *Replica) leadsNow() bool {
	if !g.isLeader() {
		return false
	}
	st := g.rn.BasicStatus()
	return st.RaftState == raft.StateLeader && st.GetTerm() == g.ledTerm
}

// proposeRecord proposes a record of any kind but a batch. A nil error
// promises nothing: whoever needs it to happen proposes again.
func (g *Replica) proposeRecord(kind grouplog.Kind, body wire.ProtoMessage) error {
	return g.proposeData(grouplog.EncodeRecord(kind, body))
}

// proposeData proposes an encoded entry.
func (g *Replica) proposeData(data []byte) error {
	if !g.leader.admitEntry(g, data) {
		return fmt.Errorf("group %s: propose: %w", g.key, raft.ErrProposalDropped)
	}
	if err := g.rn.Propose(data); err != nil {
		return fmt.Errorf("group %s: propose: %w", g.key, err)
	}
	return nil
}

// clock is the leader's clock for the next entry: never behind the log's. Where that is
// ahead, as after a leader whose clock was wrong, it goes on at half the speed until the
// time has caught up: what the log keeps for new replicas, it keeps for minutes of its clock.
func (d *leaderDuties) clock(g *Replica) int64 {
	if g.state.Level > grouplog.LevelBase {
		now, _ := timingOf(g).now(g)
		return now
	}
	floor := d.clockBase + int64(g.now.Sub(d.clockBaseAt)/2)
	if d.clockBaseAt.IsZero() || g.state.Clock > floor {
		d.clockBase, d.clockBaseAt, floor = g.state.Clock, g.now, g.state.Clock
	}
	return max(g.host.Time.Own(), floor)
}

// HasStopped reports whether this replica has stopped, or cannot start without a snapshot that is lost.
func (g *Replica) HasStopped() bool {
	st := g.Status()
	return st.Failed || st.Role == api.RoleAwaitingSnapshot && g.files.Lost.Load()
}

// requireLeader is nil at the leader.
func (g *Replica) requireLeader() error {
	switch {
	case g.health.HasFailed():
		return g.health.Err()
	case g.isLeader() && g.state.Deleted:
		return fmt.Errorf("group %s: %w: %w", g.key, wire.ErrGone, api.ErrDeleted)
	case g.isLeader():
		return nil
	case g.state == nil || g.rn == nil:
		return fmt.Errorf("group %s: %w", g.key, &wire.NotLeader{})
	}
	return &wire.NotLeader{Leader: g.state.Members[id.Replica(g.lead)], Term: g.rn.term()}
}

// replicaRequest names a replica of a group; 0: none.
func replicaRequest(key *id.Group, r id.Replica) *grouppb.ReplicaRequest {
	return &grouppb.ReplicaRequest{
		Structure: key.Structure[:], Birth: key.Incarnation.Birth, Recovery: key.Incarnation.Recovery, Replica: uint64(r),
	}
}
