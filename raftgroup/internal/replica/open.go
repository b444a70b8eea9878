package replica

import (
	"cmp"
	"errors"
	"fmt"
	"maps"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/history"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/snapshot"
	"github.com/copycat-replication/copycat/wal"
)

// Open makes the group of a replica that the log store holds.
func (h *Runtime) Open(st wal.GroupState) error {
	_, err := h.openRepaired(st, nil)
	return err
}

// openRepaired is open for a replica of which some entries were fetched again. It
// returns no group for one that is kept and not used.
func (h *Runtime) openRepaired(st wal.GroupState, entries *repairedEntries) (*Replica, error) {
	meta, genesis, err := wire.DecodeReplica(st.Meta)
	if err != nil {
		return nil, fmt.Errorf("local group %d: %w", st.Group, err)
	}
	if meta.Phase == grouppb.Replica_SUPERSEDED {
		if meta.Quarantine != nil {
			h.registry.KeepQuarantined(wire.DecodeQuarantine(genesis.Group, id.Replica(meta.Replica), meta.Quarantine))
		} else {
			h.registry.KeepSuperseded(genesis.Group)
		}
		return nil, nil
	}
	g := h.newGroup(st.Group, meta, genesis)
	if meta.Parked {
		h.registry.KeepParked(g)
		return nil, nil
	}
	if entries != nil {
		entries.mu.Lock()
		g.store.repaired.entries, g.store.repaired.bytes = maps.Clone(entries.entries), entries.bytes // deliveries may still read there
		entries.mu.Unlock()
	}
	if meta.Phase == grouppb.Replica_STARTED {
		err := g.start(st, genesis)
		if errors.Is(err, grouplog.ErrNewerFormat) {
			return nil, err
		}
		if err != nil { // this one stands; the others run
			g.fail(err)
		}
	}
	h.registry.Register(g)
	return g, nil
}

// newGroup makes a Replica without raft: start begins that.
func (h *Runtime) newGroup(local uint64, meta grouppb.Replica, genesis api.Genesis) *Replica {
	meta.Genesis = nil
	genesis.Members = h.members.Share(genesis.Members)
	g := &Replica{
		host: h, key: genesis.Group, localID: local, self: id.Replica(meta.Replica), record: meta, genesis: genesis,
		store:     &groupStorage{log: h.Log, group: local, repaired: &repairedEntries{}},
		hardState: &raftpb.HardState{},
		now:       h.Clock.Now(),
	}
	g.restoreActiveState()
	g.disk.onLogAnswer = g.postLogAnswer
	g.log = h.Logger.With("group", g.key.String(), "replica", uint64(g.self))
	g.tail.SizeFor(h.CompactionBytes)
	g.store.repaired.wanted = g.repairEntryLater
	held, err := grouplog.DecodeRef(meta.Snapshot)
	previous, perr := grouplog.DecodeRef(meta.Previous)
	if g.files.SetNamed(held, previous); err != nil || perr != nil {
		g.files.StopRemoving() // start says what is wrong with the record
	}
	g.status.Store(&api.GroupStatus{Group: g.key, Replica: g.self, Role: api.RoleStarting}) // listed later, which is news
	return g
}

// start begins raft on a replica: from its snapshot if it has one, from the
// genesis otherwise, and over the log behind it.
func (g *Replica) start(st wal.GroupState, genesis api.Genesis) error {
	genesis.Members = g.host.members.Share(genesis.Members)
	identity := g.host.registry.IdentityLock()
	identity.Lock() // a prepared replica is known to others, by its token
	g.genesis, g.key = genesis, genesis.Group
	identity.Unlock()
	g.succession = newSuccession(genesis.Succession, g.host.Clock.Now())
	g.log = g.host.Logger.With("group", g.key.String(), "replica", uint64(g.self))
	ref, err := grouplog.DecodeRef(g.record.Snapshot)
	if err != nil {
		return fmt.Errorf("group %s: replica record: %w", g.key, err)
	}
	if ref.Index != 0 {
		s, err := g.onDisk().snapshotState(g.Dir(), ref)
		if err != nil {
			// The log before it is gone, so without the file there is no state.
			// The replica is kept back, with what it has, until it is fetched.
			g.log.Error("snapshot of this replica is not usable; fetching it from another", "snapshot", ref.Index, "error", err)
			g.noteError(err)
			g.health.AwaitSnapshot(true)
			g.board.publishStatus(g, false)
			return nil
		}
		g.state = s
		previous, err := grouplog.DecodeRef(g.record.Previous)
		if g.snaps.Load(ref, previous); err != nil {
			return fmt.Errorf("group %s: replica record: %w", g.key, err)
		}
	} else {
		g.state = grouplog.NewState(g.key, genesis.Members, genesis.Options)
	}
	return g.startRaft(st)
}

// startRaft begins raft on the state that the replica has, and on the log behind it.
func (g *Replica) startRaft(st wal.GroupState) (err error) {
	defer func() { // raft panics over a log that contradicts itself
		if r := recover(); r != nil {
			g.rn, err = nil, fmt.Errorf("group %s: start raft: %w: %v", g.key, api.ErrGroupFailed, r)
		}
	}()
	hard := cmp.Or(st.HardState, &raftpb.HardState{})
	if hard.GetCommit() < g.state.Index { // what a snapshot holds is committed
		hard = &raftpb.HardState{Term: new(max(hard.GetTerm(), g.state.Term)), Vote: new(hard.GetVote()), Commit: new(g.state.Index)}
	}
	g.hardState, g.lastIndex, g.store.history = hard, st.LastIndex, history.Load(g.host.Log, g.localID, g.record.History, st)
	g.store.hard, g.store.conf = hard, g.state.Conf
	g.store.replay = newReplay(g.host.Log.TakeOutlines(g.localID), g.state.Index)
	if g.snaps.Held().Index != 0 {
		g.files.SetNamed(g.snaps.Held(), g.snaps.Previous())
		g.offerSnapshot(g.snaps.Held(), g.state)
	}
	rn, err := raft.NewRawNode(&raft.Config{
		ID:                        uint64(g.self),
		ElectionTick:              g.host.ElectionTicks,
		HeartbeatTick:             1,
		Storage:                   raftLog{g.store, g},
		Applied:                   g.state.Index,
		AsyncStorageWrites:        true,
		MaxSizePerMsg:             maxMessageBytes,
		MaxCommittedSizePerReady:  maxCommittedBytes,
		MaxUncommittedEntriesSize: maxUncommitted,
		MaxInflightMsgs:           maxInflight,
		MaxInflightBytes:          maxInflightBytes,
		CheckQuorum:               true,
		PreVote:                   true,
		StepDownOnRemoval:         true,
		Logger:                    raftLogger{g.log},
	})
	if err != nil {
		return fmt.Errorf("group %s: start raft: %w", g.key, err)
	}
	g.rn = &raftNode{RawNode: *rn, startCommit: hard.GetCommit(), startTerm: hard.GetTerm()}
	g.store.hard, g.store.conf = nil, nil // raft has asked for them
	followReadDelay(g)
	g.cursor.publish(g.state.Index)
	g.catchingUp = hard.GetCommit() > g.state.Index
	g.statusDirty = true
	g.board.publishStatus(g, false)
	g.Post(raftStarted{})
	return nil
}

// fetchAwaitedSnapshot is called with every step while a replica does not run.
func (g *Replica) fetchAwaitedSnapshot() {
	if !g.health.AwaitsSnapshot() || !g.snaps.MayFetch(g.now) {
		return
	}
	ref, err := grouplog.DecodeRef(g.record.Snapshot)
	if err != nil {
		g.fail(err)
		return
	}
	g.carryOut(g.snaps.FetchToStart(ref))
}

// startBehind starts a replica that has waited for the file of its snapshot.
func (g *Replica) startBehind(ref snapshot.Ref, s *grouplog.State) {
	st, err := g.host.Log.State(g.localID)
	if err == nil {
		g.health.AwaitSnapshot(false)
		g.state = s
		g.snaps.Load(ref, snapshot.Ref{})
		err = g.startRaft(st)
	}
	if err != nil {
		g.fail(err)
		return
	}
	for _, sub := range g.sessions.subs {
		g.sessions.resumeSubscription(g, sub)
		sub.Notify()
	}
}

// Create makes a replica durable and registers it. A replica that was seeded
// with a snapshot starts behind it.
func (h *Runtime) Create(meta grouppb.Replica, local *uint64, seed *wire.ToldSnapshot) (*Replica, error) {
	genesis, err := wire.DecodeGenesis(meta.Genesis)
	if err != nil {
		return nil, err
	}
	if local == nil {
		n, err := h.Log.NewGroup()
		if err != nil {
			return nil, fmt.Errorf("group %s: new replica: %w", genesis.Group, err)
		}
		local = &n
	}
	meta.Version, meta.Created, meta.NeverCurrent = wire.FirstVersion, h.Wall().UnixNano(), true
	u := wal.Update{Group: *local}
	if seed != nil {
		meta.Snapshot = grouplog.EncodeRef(seed.Ref)
		u.Compact = &wal.Mark{Index: seed.Index, Term: seed.Term}
		u.HardState = &raftpb.HardState{Term: new(seed.ToldIn), Vote: new(uint64(0)), Commit: new(seed.Index)}
	}
	u.Meta = wire.EncodeReplica(meta, genesis)
	if err := h.Write(u); err != nil {
		return nil, fmt.Errorf("group %s: new replica: %w", genesis.Group, err)
	}
	g := h.newGroup(*local, meta, genesis)
	if meta.Phase == grouppb.Replica_STARTED {
		st, err := h.Log.State(*local)
		if err != nil {
			return nil, fmt.Errorf("group %s: new replica: %w", genesis.Group, err)
		}
		if err := g.start(st, genesis); err != nil {
			return nil, err
		}
	}
	h.registry.Register(g)
	return g, nil
}

// raftStarted is the first request after raft has started. It is posted again when a replay has ended.
type raftStarted struct{}

func (raftStarted) handle(g *Replica) {
	g.drainReady() // first: raft does not campaign while there are membership changes to be applied
	if g.replaying = g.catchingUp; g.replaying {
		return
	}
	if voters := g.state.Conf.GetVoters(); !g.health.HasFailed() && len(voters) == 1 && voters[0] == uint64(g.self) && !grouplog.IsJoint(g.state.Conf) {
		g.campaignTicks = birthCampaignTicks // alone, there is nobody to wait for
		g.campaignAtBirth()
	}
	if g.hardState.GetVote() == uint64(g.self) && votes(g.state.Conf, uint64(g.self)) {
		g.reelection.triesLeft = reelectionTries
	}
}

// Reopen opens a replica anew whose group has been dropped. What that one
// had submitted is durable, or never will be, before this reads the log.
func (h *Runtime) Reopen(g *Replica, behind wire.ToldSnapshot) (*Replica, error) {
	g.files.StopRemoving() // those of the replica as it starts again begin with what is written here
	u := wal.Update{Group: g.localID}
	meta := g.record
	if behind.Index != 0 {
		st, err := h.Log.State(g.localID)
		if err != nil {
			return nil, err
		}
		hard := st.HardState
		durable, _, err := wire.DecodeReplica(st.Meta)
		if err != nil {
			return nil, fmt.Errorf("group %s: start again: %w", g.key, err)
		}
		meta.Previous, meta.Snapshot = durable.Previous, durable.Snapshot
		if behind.Index > meta.Snapshot.GetIndex() { // the log may begin behind one that it has got meanwhile
			meta.Previous, meta.Snapshot = meta.Snapshot, grouplog.EncodeRef(behind.Ref)
		}
		u.Compact = &wal.Mark{Index: behind.Index, Term: behind.Term}
		u.HardState = &raftpb.HardState{
			Term: new(max(hard.GetTerm(), behind.ToldIn)), Vote: new(hard.GetVote()), Commit: new(max(hard.GetCommit(), behind.Index)),
		}
		if behind.ToldIn > hard.GetTerm() {
			u.HardState.Vote = new(uint64(0)) // a vote is for its term
		}
	}
	u.Meta = wire.EncodeReplica(meta, g.genesis)
	if err := h.Write(u); err != nil {
		return nil, fmt.Errorf("group %s: start again: %w", g.key, err)
	}
	st, err := h.Log.State(g.localID)
	if err != nil {
		return nil, fmt.Errorf("group %s: start again: %w", g.key, err)
	}
	g.log.Info("replica starts again, its log is mended", "behind", behind.Index)
	return h.openRepaired(st, g.store.repaired)
}
