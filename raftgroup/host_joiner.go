package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/raftgroup/internal/snapfiles"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/wal"
)

// joiner is a replica that this node is getting and does not have yet: what
// it keeps from one attempt to the next, so that a transfer that was cut goes on
// where it was, and an attempt that failed does not cost another ReplicaID.
// The goroutine of its join owns it.
type joiner struct {
	structure  id.Structure
	hint       id.Node    // who may lead the group
	nonce      [16]byte   // names the intent in the log; zero: none yet
	grant      *joinGrant // nil: to be asked for, again or for the first time
	localID    uint64     // number in the log store, and of the files; 0: none yet
	progressed bool       // by the last attempt: a leader answered, or some of the snapshot came
	received   bool       // by the last attempt: some of the snapshot
	fails      error      // of the last attempt: the group has given a place, and no replica could be made here
	refused    error      // of the last attempt: the replica was made, and the group does not take it
	askedAt    time.Time  // when the group last heard of it, or earlier
	missed     bool       // a fetch has brought nothing, so the joiner takes no older snapshot than the leader's
}

// joinGrant is the ReplicaID that a group grants a joiner, and what the replica starts from.
type joinGrant struct {
	replica  uint64
	genesis  api.Genesis
	snapshot wire.ToldSnapshot // zero: none, the log is whole
	members  []id.Node
	joiners  []id.Node        // they were granted the same snapshot earlier
	logStart uint64           // see grouppb.JoinResponse
	reuses   *replica.Replica // the parked replica to start from instead of the snapshot, or nil
}

// decodeGrant reads the answer to a JoinRequest.
func decodeGrant(s id.Structure, m *grouppb.JoinResponse) (*joinGrant, error) {
	genesis, err := wire.DecodeGenesis(m.Genesis)
	if err != nil {
		return nil, err
	}
	if genesis.Group.Structure != s {
		return nil, fmt.Errorf("structure %s: %w: answered with %s", s, wire.ErrBadMessage, genesis.Group)
	}
	members, err := grouplog.DecodeMembers(m.Members)
	if err != nil {
		return nil, err
	}
	joiners, err := grouplog.DecodeMembers(m.Joiners)
	if err != nil {
		return nil, err
	}
	ref, err := wire.DecodeTold(m.Snapshot, m.Term)
	if err != nil {
		return nil, err
	}
	return &joinGrant{
		replica: m.Replica, genesis: genesis, snapshot: ref, members: hostenv.NodesOf(members), joiners: hostenv.NodesOf(joiners),
		logStart: m.LogStart,
	}, nil
}

// discardJoiner forgets a joiner, and removes what was fetched for it: nobody else
// knows its local number. What a crash leaves behind, the next start removes.
func (n *joiner) discardJoiner(h *Host) {
	if n.localID != 0 {
		if err := h.env.Snapshots.RemoveGroup(n.localID); err != nil {
			h.env.Logger.Warn("files of a replica that was not made are left, until the next start",
				"structure", n.structure.String(), "local", n.localID, "error", err)
		}
	}
	h.joins.noteSeed(n.structure, 0)
	n.reset()
}

// reset has the next attempt start anew, with a new ReplicaID.
func (n *joiner) reset() {
	*n = joiner{structure: n.structure, hint: n.hint, progressed: n.progressed, received: n.received}
}

// joinOnce makes the replica if it is not here, and has it made a member.
func (n *joiner) joinOnce(h *Host) error {
	g, ok := h.registry.currentOf(n.structure)
	if !ok {
		var err error
		if g, err = n.makeReplica(h); err != nil {
			return err
		}
	}
	if hasMember(g.SharedStatus(), g.ID()) {
		return nil
	}
	// Not the last index: the uncommitted entries of a replica that was parked may differ from the leader's.
	index := max(g.SharedStatus().Commit, g.Dir().Files.Names()[0].Index)
	level, err := replica.Ask(h.env.Ctx, g, replica.WantedLevel{})
	if err != nil {
		return err
	}
	req := grouppb.ReadyRequest{
		Structure: n.structure[:], Birth: g.Key().Incarnation.Birth, Recovery: g.Key().Incarnation.Recovery,
		Replica: uint64(g.ID()), Index: index, WantedLevel: uint32(level),
	}
	err = h.env.AskLeader(n.structure, &n.hint, wire.MethodReady, &req, &grouppb.ReadyResponse{})
	if errors.Is(err, wire.ErrRefused) {
		// Seeded too long ago, or given up: start over with a new ReplicaID,
		// unless the log has made this one a member meanwhile.
		removed, rerr := h.offline.remove(g, replica.Retire{Ctx: h.env.Ctx, UnlessMember: true})
		if rerr != nil && !removed {
			return errors.Join(err, rerr)
		}
		if !removed {
			// As far as its own log goes it is a member, so it has joined. If it
			// was removed since, asking its group for that tells (see standing);
			// which waits for as long as this goes on.
			return nil
		}
		n.refused = err
		err = errors.Join(fmt.Errorf("%w: %w", errUnwanted, err), rerr)
	}
	return err
}

// makeReplica gets a ReplicaID from the group, seeds a replica and starts it.
// After an error it goes on from where it was, with the same joiner.
func (n *joiner) makeReplica(h *Host) (*replica.Replica, error) {
	if err := h.env.Log.Health(); err != nil {
		if errors.Is(err, wal.ErrDiskFull) && n.localID != 0 {
			n.discardJoiner(h) // what was fetched for it may be what fills the disk
		}
		return nil, fmt.Errorf("structure %s: new replica: %w", n.structure, err)
	}
	if g, err := h.offline.currentOrOffline(n.structure); g != nil || err != nil {
		return g, err
	}
	if err := n.requestGrant(h); err != nil {
		if errors.Is(err, wire.ErrRefused) {
			n.discardJoiner(h)
		}
		return nil, err
	}
	if slices.Contains(n.grant.members, h.env.Node) { // a second replica here would keep a deferred voter out
		if err := h.startDeferred(h.env.Ctx, n.grant.genesis); err != nil {
			return nil, err
		}
	}
	if g, err := h.joins.useFirstReplica(n); g != nil || err != nil {
		return g, err
	}
	if g, err := n.useParked(h); g != nil || err != nil {
		return g, err
	}
	if err := n.seed(h); err != nil {
		n.fails = err
		return nil, err
	}
	if err := n.confirmGrant(h); err != nil {
		return nil, err
	}
	h.mu.Lock()
	err := h.registry.beginCreateLocked(n.grant.genesis)
	h.mu.Unlock()
	if err != nil {
		return nil, err
	}
	defer h.registry.endCreate(n.grant.genesis.Token)
	if g, err := h.joins.useFirstReplica(n); g != nil || err != nil { // a deferred voter may have been prepared meanwhile
		return g, err
	}
	meta := grouppb.Replica{Replica: n.grant.replica, Phase: grouppb.Replica_STARTED, Genesis: wire.EncodeGenesis(n.grant.genesis)}
	var seed *wire.ToldSnapshot
	if n.grant.snapshot.Index != 0 {
		seed = &n.grant.snapshot
	}
	g, err := h.rt.Create(meta, &n.localID, seed)
	if errors.Is(err, wal.ErrDiskFull) {
		n.discardJoiner(h) // nothing was written, and the log store has done with this number
		n.fails = err
		return nil, err
	}
	n.reset() // the files are the log's now: if it did not tell what it holds, the next start does
	return g, err
}

// requestGrant asks the group for a ReplicaID and for what to start from, unless
// it has answered. Asking again gives the same ReplicaID.
func (n *joiner) requestGrant(h *Host) error {
	if n.grant != nil {
		return nil
	}
	if n.nonce == ([16]byte{}) {
		if err := h.env.ReadRandom(n.nonce[:]); err != nil {
			return err
		}
	}
	h.mu.Lock()
	waiting := slices.Clone(h.subscribers.waiting[n.structure])
	h.mu.Unlock()
	h.ExpectJoin(n.hint)
	parked := h.parked.of(n.structure)
	resp, err := askToJoin(h.env, n.structure, n.nonce, parked, &n.hint)
	if err != nil {
		return err
	}
	h.ExpectJoin(n.hint) // the leader may be another node
	n.progressed, n.askedAt = true, h.env.Clock.Now()
	if n.grant, err = decodeGrant(n.structure, resp); err != nil {
		return err
	}
	if resp.Reusable {
		n.grant.reuses = parked
	}
	for _, sub := range waiting {
		sub.NoteBirth(n.grant.genesis.Group.Incarnation.Birth)
	}
	return nil
}

func askToJoin(env *hostenv.Env, s id.Structure, nonce [16]byte, parked *replica.Replica, hint *id.Node) (*grouppb.JoinResponse, error) {
	resp := &grouppb.JoinResponse{}
	level, _ := env.LevelOf(env.Node)
	self, _ := env.LiveNode(env.Node)
	req := &grouppb.JoinRequest{Structure: s[:], Node: env.Node[:], Nonce: nonce[:], Level: uint32(level), DataCenter: self.DataCenter}
	if parked != nil {
		req.Parked = parked.DescribeParked()
	}
	return resp, env.AskLeader(s, hint, wire.MethodJoin, req, resp)
}

// renewGrant asks the group again and again until stop is called, so that it keeps the log
// behind the snapshot that is being fetched, however long that takes, and in how many attempts.
func (n *joiner) renewGrant(h *Host) (stop func()) {
	ctx, stop := context.WithCancel(h.env.Ctx)
	structure, nonce, hint := n.structure, n.nonce, n.hint
	now := h.env.Clock.Now()
	due := now.Sub(n.askedAt) >= replica.GrantRenewal
	if due {
		n.askedAt = now
	}
	h.env.Spawn(func() {
		for ; due || h.env.Sleep(ctx, replica.GrantRenewal) == nil; due = false {
			if _, err := askToJoin(h.env, structure, nonce, nil, &hint); err != nil {
				h.env.Logger.Debug("the group has not heard that a snapshot is still on its way", "structure", structure.String(), "error", err)
			}
		}
	})
	return stop
}

// seed fetches the snapshot that a new replica starts behind, if there is one.
func (n *joiner) seed(h *Host) error {
	p := n.grant
	if n.localID == 0 {
		local, err := h.env.Log.NewGroup()
		if err != nil {
			return fmt.Errorf("group %s: new replica: %w", p.genesis.Group, err)
		}
		n.localID = local
	}
	if delegate, ok := h.env.Delegate(n.hint, p.members); ok {
		// Either data center may have skipped the snapshot that the other one has made.
		nearby, err := h.rt.NearbySnapshot(p.genesis.Group, delegate)
		logContinues := p.logStart != 0 && nearby.Index+1 >= p.logStart && !n.missed
		if err == nil && (nearby.Index > p.snapshot.Index || logContinues) {
			p.snapshot = nearby
		}
	}
	if p.snapshot.Index == 0 {
		return nil
	}
	// What came of an older one goes: nobody offers it any more.
	if err := h.env.Snapshots.Retain(n.localID, p.snapshot.Ref); err != nil {
		return err
	}
	h.joins.noteSeed(n.structure, p.snapshot.Index)
	dir := snapfiles.Dir{Key: p.genesis.Group, LocalID: n.localID, Files: new(snapfiles.Files)}
	defer n.renewGrant(h)()
	h.joins.noteSeeding(n.structure, true)
	defer h.joins.noteSeeding(n.structure, false)
	sources, tried := p.members, int64(0)
	if delegate, ok := n.delegate(h.env); ok && snapfiles.IsWorthDelegating(p.snapshot.Ref) {
		h.joins.noteDelegated(n.structure, true)
		tried = h.rt.Files.AwaitOrOutrunDelegate(dir, p.snapshot.Ref, delegate, n.hint)
		h.joins.noteDelegated(n.structure, false)
		sources = append([]id.Node{delegate}, sources...)
	}
	_, received, err := h.rt.Files.Fetch(dir, p.snapshot.Ref, n.hint, sources, nil)
	received += tried
	n.progressed, n.received = n.progressed || received > 0, n.received || received > 0
	if err != nil && received == 0 {
		n.grant, n.missed = nil, true // perhaps nobody has this one any more: ask for the newest
	}
	return err
}

// delegate returns the neighbor that brings the snapshot into this data center: a member, or else the first joiner.
func (n *joiner) delegate(env *hostenv.Env) (_ id.Node, ok bool) {
	isNeighbor := func(node id.Node) bool { return env.SameDataCenter(node, env.Node) }
	candidates := n.grant.members
	if first := slices.IndexFunc(n.grant.joiners, isNeighbor); first >= 0 && !slices.ContainsFunc(candidates, isNeighbor) {
		candidates = n.grant.joiners[first : first+1]
	}
	return env.Delegate(n.hint, candidates)
}

// confirmGrant asks the group again once a snapshot has been fetched. That may have taken
// so long that the structure was deleted and created anew: a replica of the old life would
// take the subscriptions that wait for the new one. The price is a log entry. Gossip would
// cost none, but may name a life that is lost by now, and the join would never end.
func (n *joiner) confirmGrant(h *Host) error {
	old := n.grant
	if old.snapshot.Index == 0 {
		return nil
	}
	n.grant = nil
	if err := n.requestGrant(h); err != nil {
		n.grant = old // with what was fetched: perhaps the group just has no leader
		return err
	}
	if now := n.grant.genesis.Group; now != old.genesis.Group {
		n.discardJoiner(h)
		return fmt.Errorf("group %s: while its snapshot was fetched, %s took its place", old.genesis.Group, now)
	}
	n.grant.snapshot = old.snapshot // the one that is here; there may be a newer one
	return nil
}
