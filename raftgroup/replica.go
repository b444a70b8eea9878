package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/wal"
)

// The versions of the replica record. It is written as the first that can say
// what it says, so that an older binary reads what it can.
const (
	firstVersion      = 1
	supersededVersion = 2
	replicaVersion    = supersededVersion
)

// Token names one attempt at a birth.
type Token [16]byte

// Genesis is what every replica of a group starts from: the same everywhere.
type Genesis struct {
	Group   id.Group // the incarnation is zero until the birth is decided
	Members map[id.Replica]id.Node
	Options Options
	Token   Token
}

func (gn Genesis) encode() *grouppb.Genesis {
	return &grouppb.Genesis{
		Structure: gn.Group.Structure[:], Birth: gn.Group.Incarnation.Birth, Recovery: gn.Group.Incarnation.Recovery,
		Members: grouplog.EncodeMembers(gn.Members), Options: gn.Options.WithDefaults().Encode(), Token: gn.Token[:],
	}
}

// decodeGenesis reads what encode has written.
func decodeGenesis(m *grouppb.Genesis) (Genesis, error) {
	if m == nil {
		return Genesis{}, fmt.Errorf("%w: no genesis", ErrMalformedEntry)
	}
	s, err := id.StructureFromBytes(m.Structure)
	if err != nil {
		return Genesis{}, err
	}
	members, err := grouplog.DecodeMembers(m.Members)
	if err != nil {
		return Genesis{}, err
	}
	gn := Genesis{
		Group:   id.Group{Structure: s, Incarnation: id.Incarnation{Birth: m.Birth, Recovery: m.Recovery}},
		Members: members, Options: DecodeOptions(m.Options).WithDefaults(),
	}
	copy(gn.Token[:], m.Token)
	return gn, nil
}

// encodeReplica encodes a replica record. A Group keeps its genesis in one form
// alone, since there are thousands: its record comes without.
func encodeReplica(meta grouppb.Replica, genesis Genesis) ([]byte, error) {
	meta.Genesis = genesis.encode()
	data, err := meta.Marshal()
	if err != nil {
		return nil, fmt.Errorf("group %s: encode replica: %w", genesis.Group, err)
	}
	return data, nil
}

// decodeReplica reads what encodeReplica has written.
func decodeReplica(data []byte) (meta grouppb.Replica, genesis Genesis, err error) {
	if err := meta.Unmarshal(data); err != nil {
		return meta, genesis, fmt.Errorf("%w: replica record: %w", ErrMalformedEntry, err)
	}
	if meta.Version > replicaVersion {
		return meta, genesis, fmt.Errorf("%w: replica record of format %d", ErrNewerFormat, meta.Version)
	}
	if genesis, err = decodeGenesis(meta.Genesis); err != nil {
		return meta, genesis, fmt.Errorf("replica record: %w", err)
	}
	return meta, genesis, nil
}

// open makes the group of a replica that the log store holds.
func (h *Host) open(st wal.GroupState) error {
	_, err := h.openRepaired(st, nil)
	return err
}

// openRepaired is open for a replica of which some entries were fetched again. It
// returns no group for one that is kept and not used.
func (h *Host) openRepaired(st wal.GroupState, entries *repairedEntries) (*Group, error) {
	meta, genesis, err := decodeReplica(st.Meta)
	if err != nil {
		return nil, fmt.Errorf("local group %d: %w", st.Group, err)
	}
	if meta.Phase == grouppb.Replica_SUPERSEDED {
		if meta.Quarantine != nil {
			h.keepQuarantined(decodeQuarantine(genesis.Group, id.Replica(meta.Replica), meta.Quarantine))
		} else {
			h.keepSuperseded(genesis.Group)
		}
		return nil, nil
	}
	g := h.newGroup(st.Group, meta, genesis)
	if entries != nil {
		entries.mu.Lock()
		g.store.repaired.entries, g.store.repaired.bytes = maps.Clone(entries.entries), entries.bytes // deliveries may still read there
		entries.mu.Unlock()
	}
	if meta.Phase == grouppb.Replica_STARTED {
		err := g.start(st, genesis)
		if errors.Is(err, ErrNewerFormat) {
			return nil, err
		}
		if err != nil { // this one stands; the others run
			g.fail(err)
		}
	}
	h.register(g)
	return g, nil
}

// newGroup makes a Group without raft: start begins that.
func (h *Host) newGroup(local uint64, meta grouppb.Replica, genesis Genesis) *Group {
	meta.Genesis = nil
	genesis.Members = h.members.Share(genesis.Members)
	g := &Group{
		host: h, key: genesis.Group, localID: local, self: id.Replica(meta.Replica), record: meta, genesis: genesis,
		store:     &groupStorage{log: h.log, group: local, repaired: &repairedEntries{}},
		hardState: &raftpb.HardState{},
		tail:      tail{reach: catchUpLog * h.cfg.CompactionBytes},
		now:       h.cfg.Clock.Now(),
		tickIndex: -1,
	}
	g.restoreActiveState()
	g.onLogAnswer = g.postLogAnswer
	g.log = h.cfg.Logger.With("group", g.key.String(), "replica", uint64(g.self))
	g.store.repaired.wanted = g.repairEntryLater
	held, err := grouplog.DecodeRef(meta.Snapshot)
	previous, perr := grouplog.DecodeRef(meta.Previous)
	if g.files.setNamed(held, previous); err != nil || perr != nil {
		g.files.stopRemoving() // start says what is wrong with the record
	}
	g.status.Store(&GroupStatus{Group: g.key, Replica: g.self, Role: RoleStarting}) // listed later, which is news
	return g
}

// start begins raft on a replica: from its snapshot if it has one, from the
// genesis otherwise, and over the log behind it.
func (g *Group) start(st wal.GroupState, genesis Genesis) error {
	genesis.Members = g.host.members.Share(genesis.Members)
	g.host.mu.Lock() // a prepared replica is known to others, by its token
	g.genesis, g.key = genesis, genesis.Group
	g.host.mu.Unlock()
	g.log = g.host.cfg.Logger.With("group", g.key.String(), "replica", uint64(g.self))
	ref, err := grouplog.DecodeRef(g.record.Snapshot)
	if err != nil {
		return fmt.Errorf("group %s: replica record: %w", g.key, err)
	}
	if ref.Index != 0 {
		s, err := g.host.snapshotState(g, ref)
		if err != nil {
			// The log before it is gone, so without the file there is no state.
			// The replica is kept back, with what it has, until it is fetched.
			g.waitForSnapshot(ref, err)
			return nil
		}
		g.state = s
		g.snaps.held = ref
		if g.snaps.previous, err = grouplog.DecodeRef(g.record.Previous); err != nil {
			return fmt.Errorf("group %s: replica record: %w", g.key, err)
		}
	} else {
		g.state = grouplog.NewState(g.key, genesis.Members, genesis.Options)
	}
	return g.startRaft(st)
}

// startRaft begins raft on the state that the replica has, and on the log behind it.
func (g *Group) startRaft(st wal.GroupState) (err error) {
	defer func() { // raft panics over a log that contradicts itself
		if r := recover(); r != nil {
			g.rn, err = nil, fmt.Errorf("group %s: start raft: %w: %v", g.key, ErrGroupFailed, r)
		}
	}()
	hard := st.HardState
	if hard == nil {
		hard = &raftpb.HardState{}
	}
	if hard.GetCommit() < g.state.Index { // what a snapshot holds is committed
		hard = &raftpb.HardState{Term: new(max(hard.GetTerm(), g.state.Term)), Vote: new(hard.GetVote()), Commit: new(g.state.Index)}
	}
	g.hardState, g.lastIndex, g.store.history = hard, st.LastIndex, g.loadHistory(st)
	g.store.hard, g.store.conf = hard, g.state.Conf
	if g.snaps.held.Index != 0 {
		g.files.setNamed(g.snaps.held, g.snaps.previous)
		g.offerSnapshot(g.snaps.held, g.state)
	}
	rn, err := raft.NewRawNode(&raft.Config{
		ID:                        uint64(g.self),
		ElectionTick:              g.host.cfg.ElectionTicks,
		HeartbeatTick:             g.host.cfg.HeartbeatTicks,
		Storage:                   g.store,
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
	g.rn, g.toldIndex = rn, hard.GetCommit()
	g.store.hard, g.store.conf = nil, nil // raft has asked for them
	g.applied.Store(g.state.Index)
	g.catchingUp = hard.GetCommit() > g.state.Index
	g.statusDirty = true
	g.publishStatus(false)
	g.call(func() {
		g.drainReady() // first: raft does not campaign while there are membership changes to be applied
		if voters := g.state.Conf.GetVoters(); g.failure == nil && len(voters) == 1 && voters[0] == uint64(g.self) && !grouplog.IsJoint(g.state.Conf) {
			g.campaignTicks = birthCampaignTicks // alone, there is nobody to wait for
			g.campaignAtBirth()
		}
	})
	return nil
}

// waitForSnapshot keeps a replica back whose snapshot file is damaged or gone,
// until another holder has given it again.
func (g *Group) waitForSnapshot(ref SnapshotRef, cause error) {
	g.log.Error("snapshot of this replica is not usable; fetching it from another", "snapshot", ref.Index, "error", cause)
	g.noteError(cause)
	g.awaitingSnapshot, g.statusDirty = true, true
	g.publishStatus(false)
}

// fetchAwaitedSnapshot is called with every tick while a replica waits for its snapshot.
func (g *Group) fetchAwaitedSnapshot() {
	if !g.awaitingSnapshot || g.snaps.fetching || g.now.Before(g.snaps.nextFetch) {
		return
	}
	ref, err := grouplog.DecodeRef(g.record.Snapshot)
	if err != nil {
		g.fail(err)
		return
	}
	g.snaps.fetching = true
	g.host.fetchSnapshot(g, ref, id.Node{}, func(s *grouplog.State, err error) {
		g.snaps.fetching, g.snaps.nextFetch = false, g.now.Add(fetchRetry)
		if err != nil {
			g.noteError(err)
			g.snaps.fetching = true
			g.host.awaitNewerSnapshot(g, ref)
			return
		}
		st, err := g.host.log.State(g.localID)
		if err == nil {
			g.awaitingSnapshot, g.state, g.snaps.held = false, s, ref
			err = g.startRaft(st)
		}
		if err != nil {
			g.fail(err)
			return
		}
		for _, sub := range g.subs {
			g.resumeSubscription(sub)
			sub.notify()
		}
	})
}

// create makes a replica durable and registers it. A replica that was seeded
// with a snapshot starts behind it.
func (h *Host) create(meta grouppb.Replica, local *uint64, seed *toldSnapshot) (*Group, error) {
	genesis, err := decodeGenesis(meta.Genesis)
	if err != nil {
		return nil, err
	}
	if local == nil {
		n, err := h.log.NewGroup()
		if err != nil {
			return nil, fmt.Errorf("group %s: new replica: %w", genesis.Group, err)
		}
		local = &n
	}
	meta.Version, meta.Created = firstVersion, h.cfg.Wall().UnixNano()
	u := wal.Update{Group: *local}
	if seed != nil {
		meta.Snapshot = grouplog.EncodeRef(seed.SnapshotRef)
		u.Compact = &wal.Mark{Index: seed.Index, Term: seed.Term}
		u.HardState = &raftpb.HardState{Term: new(seed.toldIn), Vote: new(uint64(0)), Commit: new(seed.Index)}
	}
	if u.Meta, err = encodeReplica(meta, genesis); err != nil {
		return nil, err
	}
	if err := h.write(u); err != nil {
		return nil, fmt.Errorf("group %s: new replica: %w", genesis.Group, err)
	}
	g := h.newGroup(*local, meta, genesis)
	if meta.Phase == grouppb.Replica_STARTED {
		st, err := h.log.State(*local)
		if err != nil {
			return nil, fmt.Errorf("group %s: new replica: %w", genesis.Group, err)
		}
		if err := g.start(st, genesis); err != nil {
			return nil, err
		}
	}
	h.register(g)
	return g, nil
}

// write submits one update and waits until it is durable. There is no giving up
// in between: a replica that is durable and that nobody knows of would come back
// at the next start, perhaps beside another one made in its place. The log store
// answers each update, also while it closes.
func (h *Host) write(u wal.Update) error {
	written := newPromise[struct{}]()
	h.log.Submit([]wal.Update{u}, func(err error) { written.resolve(struct{}{}, err) })
	_, err := written.await(context.Background(), h.tasks)
	return err
}
