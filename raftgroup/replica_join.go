package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/wal"
)

const (
	joinPause    = 250 * time.Millisecond
	maxJoinPause = 5 * time.Second
	// maxJoins bounds the attempts to get a replica that a node makes at the
	// same time. More wait for their turn.
	maxJoins = 64
	// grantRenewal is how often a group hears of a joiner whose snapshot is on its way:
	// its log stays for five minutes after that.
	grantRenewal = time.Minute
)

// Join has this node get a replica of a structure that lives elsewhere, in the
// background, and goes on trying until it is a member or the host closes.
// hint is a node that may hold one. It returns at once. Each structure that is
// being joined costs a goroutine until it is.
//
// The replica is seeded with the newest snapshot before it is added:
// raft would silently ignore a snapshot whose membership does not list the receiver.
func (h *Host) Join(s id.Structure, hint id.Node) error {
	return h.beginJoin(s, hint, joinState{wanted: true})
}

// joinState says for whom a replica is being got, and how that goes. The host's mu
// guards it.
type joinState struct {
	wanted  bool  // by a program or a leader; else only what is here is to become a member
	placed  bool  // by a leader, and by nobody else
	gone    bool  // the structure was deleted, and nobody has wanted it since
	lastErr error // of the last attempt, for operators
	// How it goes, for the leader that has asked for it.
	attempt time.Time // when the present attempt began; zero: none is under way
	fails   error     // why the last ones have not made a replica here
	since   time.Time // when the first of these ended; none of them got any of the snapshot
	tooLate int       // how many replicas were made here, and refused by their group
}

// maxTooLate is how often a replica may be refused, since the log has moved on while its snapshot
// came, before the leader is told to look for a node that is faster.
const maxTooLate = 2

// stuck says why no replica comes of a join, if it has been so for as long as a
// leader waits for one, and the present attempt has not lasted: one that has may
// get what the others did not.
func (w *joinState) stuck(now time.Time) error {
	if w.tooLate >= maxTooLate {
		return w.fails
	}
	if w.fails == nil || now.Sub(w.since) < placementTimeout || !w.attempt.IsZero() && now.Sub(w.attempt) >= placementTimeout {
		return nil
	}
	return w.fails
}

// noteAttempt has a leader that asks for the replica hear how its join goes.
func (h *Host) noteAttempt(w *joinState, n *joiner, began bool) {
	now := h.cfg.Clock.Now()
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case began:
		w.attempt = now
		return
	case w.tooLate >= maxTooLate: // however much of the next snapshot comes
	case n.refused != nil:
		w.tooLate++
		w.fails, w.since = n.refused, now
	case n.fails == nil || n.received:
		w.fails, w.since = nil, time.Time{}
	case w.fails == nil:
		w.since = now
		fallthrough
	default:
		w.fails = n.fails
	}
	w.attempt, n.received, n.fails, n.refused = time.Time{}, false, nil, nil
}

// beginJoin begins to get a replica, unless there is a member here.
func (h *Host) beginJoin(s id.Structure, hint id.Node, w joinState) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := h.joinableLocked(s); err != nil {
		return err
	}
	if g := h.current[s]; g != nil && g.status.Load().has(g.self) && h.joining[s] == nil {
		if w.placed && g.Status().Failed {
			return fmt.Errorf("structure %s: %w: the replica here has stopped", s, errRefused)
		}
		return nil
	}
	h.beginJoinLocked(s, hint, w)
	return nil
}

// beginJoinLocked begins a join, or says of the one that is under way who wants it too.
func (h *Host) beginJoinLocked(s id.Structure, hint id.Node, w joinState) {
	if j := h.joining[s]; j != nil {
		j.wanted = j.wanted || w.wanted
		j.placed = j.placed && (w.placed || !w.wanted)
		j.gone = j.gone && !w.wanted
		return
	}
	h.joining[s] = &w
	h.tasks.Go(func() { h.join(s, hint, &w) })
}

// endJoin takes a join off the list, unless somebody wants it after all; nil: nobody
// is asked.
func (h *Host) endJoin(s id.Structure, wantedLocked func() bool) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if wantedLocked != nil && wantedLocked() {
		return false
	}
	delete(h.joining, s)
	return true
}

// awaitedLocked reports whether a subscription waits here for a replica to be got.
func (h *Host) awaitedLocked(s id.Structure) bool {
	return slices.ContainsFunc(h.waiting[s], func(sub *Subscription) bool { return !sub.cfg.Passive })
}

// allAwaitedLocked lists the structures of which awaitedLocked says so.
func (h *Host) allAwaitedLocked() (all []id.Structure) {
	for s := range h.waiting {
		if h.awaitedLocked(s) {
			all = append(all, s)
		}
	}
	slices.SortFunc(all, func(a, b id.Structure) int { return slices.Compare(a[:], b[:]) }) // a replay must not depend on map order
	return all
}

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
}

// joinGrant is the ReplicaID that a group grants a joiner, and what the replica starts from.
type joinGrant struct {
	replica  uint64
	genesis  Genesis
	snapshot toldSnapshot // zero: none, the log is whole
	members  []id.Node
}

// decodeGrant reads the answer to a JoinRequest.
func decodeGrant(s id.Structure, m *grouppb.JoinResponse) (*joinGrant, error) {
	genesis, err := decodeGenesis(m.Genesis)
	if err != nil {
		return nil, err
	}
	if genesis.Group.Structure != s {
		return nil, fmt.Errorf("structure %s: %w: answered with %s", s, errBadMessage, genesis.Group)
	}
	members, err := grouplog.DecodeMembers(m.Members)
	if err != nil {
		return nil, err
	}
	ref, err := decodeTold(m.Snapshot, m.Term)
	if err != nil {
		return nil, err
	}
	return &joinGrant{replica: m.Replica, genesis: genesis, snapshot: ref, members: nodesOf(members)}, nil
}

// join makes attempts until this node has a member of the group, or nobody wants one any more.
func (h *Host) join(s id.Structure, hint id.Node, w *joinState) {
	n := &joiner{structure: s, hint: hint}
	defer h.discardJoiner(n)
	pause, progressedAt := joinPause, h.cfg.Clock.Now()
	for {
		// A slot is for one attempt: groups that cannot be reached must not
		// keep the others out.
		select {
		case h.joinSlots <- struct{}{}:
		case <-h.ctx.Done():
			h.endJoin(s, nil)
			return
		}
		h.noteAttempt(w, n, true)
		err := h.joinOnce(n)
		h.noteAttempt(w, n, false)
		<-h.joinSlots
		h.mu.Lock()
		w.lastErr = err
		h.mu.Unlock()
		now := h.cfg.Clock.Now()
		if n.progressed || errors.Is(err, ErrBusy) {
			n.progressed, progressedAt = false, now
		}
		switch {
		case err == nil || h.ctx.Err() != nil || h.leaving.Load():
			h.endJoin(s, nil)
			return
		case errors.Is(err, errGone) && h.endJoin(s, func() bool { return len(h.waiting[s]) > 0 }):
			// With a subscription that waits, it may be the next life of the
			// structure that is to be found: the catalog knows, and GiveUp tells.
			h.cfg.Logger.Info("no replica is made of a structure that is gone", "structure", s.String(), "error", err)
			return
		case errors.Is(err, errUnwanted) && h.endJoin(s, func() bool { return w.wanted || h.awaitedLocked(s) }):
			return
		case h.endJoin(s, func() bool {
			return !w.placed || h.awaitedLocked(s) || now.Sub(progressedAt) < placementTimeout && (w.fails == nil || now.Sub(w.since) < busyTimeout)
		}):
			// The group may have lost its quorum for good, or another node has the replica
			// for which there is no room here.
			h.cfg.Logger.Info("no replica is made; a leader that still wants it asks again", "structure", s.String(), "error", err)
			return
		}
		h.cfg.Logger.Debug("not a member yet, will try again", "structure", s.String(), "error", err)
		wait := pause
		if errors.Is(err, ErrBusy) { // a group takes one at a time: those who came together must not come again together
			wait = h.jitter(pause)
		}
		if h.sleep(h.ctx, wait) != nil {
			h.endJoin(s, nil)
			return
		}
		if h.endJoin(s, func() bool { return !w.gone }) {
			return
		}
		pause = min(2*pause, maxJoinPause)
	}
}

// discardJoiner forgets a joiner, and removes what was fetched for it: nobody else
// knows its local number. What a crash leaves behind, the next start removes.
func (h *Host) discardJoiner(n *joiner) {
	if n.localID != 0 {
		if err := h.snaps.RemoveGroup(n.localID); err != nil {
			h.cfg.Logger.Warn("files of a replica that was not made are left, until the next start",
				"structure", n.structure.String(), "local", n.localID, "error", err)
		}
	}
	n.reset()
}

// reset has the next attempt start anew, with a new ReplicaID.
func (n *joiner) reset() {
	*n = joiner{structure: n.structure, hint: n.hint, progressed: n.progressed, received: n.received}
}

// errGone says that nobody wants this replica any more.
var errGone = errors.New("replica is not wanted any more")

// errUnwanted says that the replica that was here has been removed, and that
// another one is made only if somebody asks for it.
var errUnwanted = errors.New("replica was removed from its group")

// joinOnce makes the replica if it is not here, and has it made a member.
func (h *Host) joinOnce(n *joiner) error {
	g, ok := h.Group(n.structure)
	if !ok {
		var err error
		if g, err = h.makeReplica(n); err != nil {
			return err
		}
	}
	if g.status.Load().has(g.self) {
		return nil
	}
	index, err := h.log.LastIndex(g.localID)
	if err != nil {
		return err
	}
	req := grouppb.ReadyRequest{
		Structure: n.structure[:], Birth: g.key.Incarnation.Birth, Recovery: g.key.Incarnation.Recovery,
		Replica: uint64(g.self), Index: index,
	}
	err = h.askLeader(n.structure, &n.hint, methodReady, &req, &grouppb.ReadyResponse{})
	if errors.Is(err, errRefused) {
		// Seeded too long ago, or given up: start over with a new ReplicaID,
		// unless the log has made this one a member meanwhile.
		removed, rerr := h.remove(h.ctx, g, g.isMember)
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
func (h *Host) makeReplica(n *joiner) (*Group, error) {
	if err := h.log.Health(); err != nil {
		return nil, fmt.Errorf("structure %s: new replica: %w", n.structure, err)
	}
	if g, err := h.currentOrOffline(n.structure); g != nil || err != nil {
		return g, err
	}
	if err := h.requestGrant(n); err != nil {
		if errors.Is(err, errRefused) {
			h.discardJoiner(n)
		}
		return nil, err
	}
	if g, err := h.useFirstReplica(n); g != nil || err != nil {
		return g, err
	}
	if err := h.seed(n); err != nil {
		n.fails = err
		return nil, err
	}
	if err := h.confirmGrant(n); err != nil {
		return nil, err
	}
	h.mu.Lock()
	err := h.beginCreateLocked(n.grant.genesis)
	h.mu.Unlock()
	if err != nil {
		return nil, err
	}
	defer h.endCreate(n.grant.genesis.Token)
	if g, err := h.useFirstReplica(n); g != nil || err != nil { // a deferred voter may have been prepared meanwhile
		return g, err
	}
	meta := grouppb.Replica{Replica: n.grant.replica, Phase: grouppb.Replica_STARTED, Genesis: n.grant.genesis.encode()}
	var seed *toldSnapshot
	if n.grant.snapshot.Index != 0 {
		seed = &n.grant.snapshot
	}
	g, err := h.create(meta, &n.localID, seed)
	if errors.Is(err, wal.ErrDiskFull) {
		h.discardJoiner(n) // nothing was written, and the log store has done with this number
		n.fails = err
		return nil, err
	}
	n.reset() // the files are the log's now: if it did not tell what it holds, the next start does
	return g, err
}

// useFirstReplica ends a join with the replica that this node has from the group's creation, if any.
func (h *Host) useFirstReplica(n *joiner) (*Group, error) {
	g, err := h.startDecided(n.grant.genesis)
	if g != nil {
		h.discardJoiner(n) // the ReplicaID that was asked for is not needed
	}
	return g, err
}

// requestGrant asks the group for a ReplicaID and for what to start from, unless
// it has answered. Asking again gives the same ReplicaID.
func (h *Host) requestGrant(n *joiner) error {
	if n.grant != nil {
		return nil
	}
	if n.nonce == ([16]byte{}) {
		if err := h.random(n.nonce[:]); err != nil {
			return err
		}
	}
	h.mu.Lock()
	waiting := slices.Clone(h.waiting[n.structure])
	h.mu.Unlock()
	resp, err := h.askToJoin(n.structure, n.nonce, &n.hint)
	if err != nil {
		return err
	}
	n.progressed, n.askedAt = true, h.cfg.Clock.Now()
	if n.grant, err = decodeGrant(n.structure, resp); err != nil {
		return err
	}
	for _, sub := range waiting {
		sub.firstBirth.CompareAndSwap(0, n.grant.genesis.Group.Incarnation.Birth)
	}
	return nil
}

func (h *Host) askToJoin(s id.Structure, nonce [16]byte, hint *id.Node) (*grouppb.JoinResponse, error) {
	resp := &grouppb.JoinResponse{}
	req := &grouppb.JoinRequest{Structure: s[:], Node: h.cfg.Node[:], Nonce: nonce[:]}
	return resp, h.askLeader(s, hint, methodJoin, req, resp)
}

// renewGrant asks the group again and again until stop is called, so that it keeps the log
// behind the snapshot that is being fetched, however long that takes, and in how many attempts.
func (h *Host) renewGrant(n *joiner) (stop func()) {
	ctx, stop := context.WithCancel(h.ctx)
	structure, nonce, hint := n.structure, n.nonce, n.hint
	now := h.cfg.Clock.Now()
	due := now.Sub(n.askedAt) >= grantRenewal
	if due {
		n.askedAt = now
	}
	h.spawn(func() {
		for ; due || h.sleep(ctx, grantRenewal) == nil; due = false {
			if _, err := h.askToJoin(structure, nonce, &hint); err != nil {
				h.cfg.Logger.Debug("the group has not heard that a snapshot is still on its way", "structure", structure.String(), "error", err)
			}
		}
	})
	return stop
}

// seed fetches the snapshot that a new replica starts behind, if there is one.
func (h *Host) seed(n *joiner) error {
	p := n.grant
	if n.localID == 0 {
		local, err := h.log.NewGroup()
		if err != nil {
			return fmt.Errorf("group %s: new replica: %w", p.genesis.Group, err)
		}
		n.localID = local
	}
	if p.snapshot.Index == 0 {
		return nil
	}
	// What came of an older one goes: nobody offers it any more.
	if err := h.snaps.Retain(n.localID, p.snapshot.SnapshotRef); err != nil {
		return err
	}
	// Nobody else knows this group yet: it only gives the files their place.
	g := &Group{host: h, key: p.genesis.Group, localID: n.localID}
	defer h.renewGrant(n)()
	_, received, err := h.fetch(g, p.snapshot.SnapshotRef, n.hint, p.members)
	n.progressed, n.received = n.progressed || received > 0, n.received || received > 0
	if err != nil && received == 0 {
		n.grant = nil // perhaps nobody has this one any more: ask for the newest
	}
	return err
}

// confirmGrant asks the group again once a snapshot has been fetched. That may have taken
// so long that the structure was deleted and created anew: a replica of the old life would
// take the subscriptions that wait for the new one. The price is a log entry. Gossip would
// cost none, but may name a life that is lost by now, and the join would never end.
func (h *Host) confirmGrant(n *joiner) error {
	old := n.grant
	if old.snapshot.Index == 0 {
		return nil
	}
	n.grant = nil
	if err := h.requestGrant(n); err != nil {
		n.grant = old // with what was fetched: perhaps the group just has no leader
		return err
	}
	if now := n.grant.genesis.Group; now != old.genesis.Group {
		h.discardJoiner(n)
		return fmt.Errorf("group %s: while its snapshot was fetched, %s took its place", old.genesis.Group, now)
	}
	n.grant.snapshot = old.snapshot // the one that is here; there may be a newer one
	return nil
}

// askLeader asks the leader of a structure's group, on another node: the one that is known,
// any holder that gossip knows, or more.
func (h *Host) askLeader(s id.Structure, hint *id.Node, method uint16, req, resp protoMessage, more ...id.Node) error {
	nodes := slices.Concat([]id.Node{*hint}, h.dir.Holders(s), more)
	leader, err := h.askAround(h.ctx, nodes, h.cfg.Node, method, req, resp)
	if err != nil {
		return fmt.Errorf("structure %s: %w", s, err)
	}
	*hint = leader
	return nil
}
