package raftgroup

import (
	"errors"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/rebalance"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

const (
	joinPause    = 250 * time.Millisecond
	maxJoinPause = 5 * time.Second
	// maxJoins bounds the attempts to get a replica that a node makes at the
	// same time. More wait for their turn.
	maxJoins = 64
)

// Join has this node get a replica of a structure that lives elsewhere, in the
// background, and goes on trying until it is a member or the host closes.
// hint is a node that may hold one. It returns at once. Each structure that is
// being joined costs a goroutine until it is.
//
// The replica is seeded with the newest snapshot before it is added:
// raft would silently ignore a snapshot whose membership does not list the receiver.
func (h *Host) Join(s id.Structure, hint id.Node) error {
	return h.joins.beginJoin(s, hint, joinState{wanted: true})
}

// ExpectJoin says that this node will probably join a group that another node leads, or the reverse.
// If they are in different data centers, this node connects now, which saves the join two round trips. It does not block.
func (h *Host) ExpectJoin(other id.Node) {
	if _, live := h.env.LiveNode(other); live && !h.env.SameDataCenter(other, h.env.Node) {
		pinger{h}.connect([]id.Node{other})
	}
}

// joins are the replicas that a host is getting. The host's mu guards the map.
type joins struct {
	host *Host

	joining   map[id.Structure]*joinState
	joinSlots chan struct{} // one for each attempt to get a replica
}

func newJoins(h *Host) joins {
	return joins{host: h, joining: make(map[id.Structure]*joinState), joinSlots: make(chan struct{}, maxJoins)}
}

// joinState says for whom a replica is being got, and how that goes. The host's mu
// guards it.
type joinState struct {
	wanted  bool  // by a program or a leader; else only what is here is to become a member
	placed  bool  // by a leader, and by nobody else
	gone    bool  // the structure was deleted, and nobody has wanted it since
	lastErr error // of the last attempt, for operators

	seeding   bool   // the present attempt is fetching the snapshot
	delegated bool   // the present attempt waits for a neighbor's transfer
	seed      uint64 // index of the snapshot that it fetches, or has fetched; 0: none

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
	if w.fails == nil || now.Sub(w.since) < rebalance.PlacementTimeout || !w.attempt.IsZero() && now.Sub(w.attempt) >= rebalance.PlacementTimeout {
		return nil
	}
	return w.fails
}

// noteAttempt has a leader that asks for the replica hear how its join goes.
func (js *joins) noteAttempt(w *joinState, n *joiner, began bool) {
	h := js.host
	now := h.env.Clock.Now()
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

// noteSeed records the only snapshot of which a join has files, or 0.
func (js *joins) noteSeed(s id.Structure, index uint64) {
	js.host.mu.Lock()
	defer js.host.mu.Unlock()
	if w := js.joining[s]; w != nil {
		w.seed = index
	}
}

// beginJoin begins to get a replica, unless there is a member here.
func (js *joins) beginJoin(s id.Structure, hint id.Node, w joinState) error {
	h := js.host
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := h.joinableLocked(s); err != nil {
		return err
	}
	if g := h.registry.current[s]; g != nil && hasMember(g.SharedStatus(), g.ID()) && js.joining[s] == nil {
		if w.placed && g.Status().Failed {
			return fmt.Errorf("structure %s: %w: the replica here has stopped", s, wire.ErrRefused)
		}
		return nil
	}
	js.beginJoinLocked(s, hint, w)
	return nil
}

// beginJoinLocked begins a join, or says of the one that is under way who wants it too.
func (js *joins) beginJoinLocked(s id.Structure, hint id.Node, w joinState) {
	if j := js.joining[s]; j != nil {
		j.wanted = j.wanted || w.wanted
		j.placed = j.placed && (w.placed || !w.wanted)
		j.gone = j.gone && !w.wanted
		return
	}
	js.joining[s] = &w
	js.host.env.Tasks.Go(func() { js.join(s, hint, &w) })
}

// endJoin takes a join off the list, unless somebody wants it after all; nil: nobody
// is asked.
func (js *joins) endJoin(s id.Structure, wantedLocked func() bool) bool {
	js.host.mu.Lock()
	defer js.host.mu.Unlock()
	if wantedLocked != nil && wantedLocked() {
		return false
	}
	delete(js.joining, s)
	return true
}

// join makes attempts until this node has a member of the group, or nobody wants one any more.
func (js *joins) join(s id.Structure, hint id.Node, w *joinState) {
	h := js.host
	n := &joiner{structure: s, hint: hint}
	defer n.discardJoiner(h)
	pause, progressedAt := joinPause, h.env.Clock.Now()
	for {
		// A slot is for one attempt: groups that cannot be reached must not
		// keep the others out.
		select {
		case js.joinSlots <- struct{}{}:
		case <-h.env.Ctx.Done():
			js.endJoin(s, nil)
			return
		}
		js.noteAttempt(w, n, true)
		err := n.joinOnce(h)
		js.noteAttempt(w, n, false)
		<-js.joinSlots
		h.mu.Lock()
		w.lastErr = err
		h.mu.Unlock()
		now := h.env.Clock.Now()
		if n.progressed || errors.Is(err, api.ErrBusy) {
			n.progressed, progressedAt = false, now
		}
		switch {
		case err == nil || h.env.Ctx.Err() != nil || h.env.Leaving.Load():
			js.endJoin(s, nil)
			return
		case errors.Is(err, wire.ErrGone) && js.endJoin(s, func() bool { return len(h.subscribers.waiting[s]) > 0 }):
			// With a subscription that waits, it may be the next life of the
			// structure that is to be found: the catalog knows, and GiveUp tells.
			h.env.Logger.Info("no replica is made of a structure that is gone", "structure", s.String(), "error", err)
			return
		case errors.Is(err, errUnwanted) && js.endJoin(s, func() bool { return w.wanted || h.subscribers.awaitedLocked(s) }):
			return
		case js.endJoin(s, func() bool {
			return !w.placed || h.subscribers.awaitedLocked(s) || now.Sub(progressedAt) < rebalance.PlacementTimeout && (w.fails == nil || now.Sub(w.since) < rebalance.BusyTimeout)
		}):
			// The group may have lost its quorum for good, or another node has the replica
			// for which there is no room here.
			h.env.Logger.Info("no replica is made; a leader that still wants it asks again", "structure", s.String(), "error", err)
			return
		}
		h.env.Logger.Debug("not a member yet, will try again", "structure", s.String(), "error", err)
		wait := pause
		if errors.Is(err, api.ErrBusy) { // a group takes one at a time: those who came together must not come again together
			wait = h.env.Jitter(pause)
		}
		if h.env.Sleep(h.env.Ctx, wait) != nil {
			js.endJoin(s, nil)
			return
		}
		if js.endJoin(s, func() bool { return !w.gone }) {
			return
		}
		pause = min(2*pause, maxJoinPause)
	}
}

// errUnwanted says that the replica that was here has been removed, and that
// another one is made only if somebody asks for it.
var errUnwanted = errors.New("replica was removed from its group")

// useFirstReplica ends a join with the replica that this node has from the group's creation, if any.
func (js *joins) useFirstReplica(n *joiner) (*replica.Replica, error) {
	g, err := js.host.startDecided(n.grant.genesis)
	if g != nil {
		n.discardJoiner(js.host) // the ReplicaID that was asked for is not needed
	}
	return g, err
}

// maxPlaced bounds the replicas that this node is getting because leaders
// asked for it, at the same time. Those that are stuck do not count.
const maxPlaced = 8

func (js *joins) IsJoining(s id.Structure) bool {
	js.host.mu.Lock()
	defer js.host.mu.Unlock()
	return js.joining[s] != nil
}

// noteSeeding records whether a join's attempt is fetching its snapshot.
func (js *joins) noteSeeding(s id.Structure, seeding bool) {
	js.host.mu.Lock()
	defer js.host.mu.Unlock()
	js.joining[s].seeding = seeding
}

// noteDelegated records whether a join's attempt waits for a neighbor's transfer.
func (js *joins) noteDelegated(s id.Structure, delegated bool) {
	js.host.mu.Lock()
	defer js.host.mu.Unlock()
	js.joining[s].delegated = delegated
}

// isFetching reports whether an attempt to get a replica is under way, and waits for no neighbor. So two nodes
// that have chosen each other as the delegate do not wait.
func (js *joins) isFetching(s id.Structure) bool {
	js.host.mu.Lock()
	defer js.host.mu.Unlock()
	w := js.joining[s]
	return w != nil && !w.attempt.IsZero() && !w.delegated
}

// Joining reports whether this node is getting a replica of a structure.
func (h *Host) Joining(s id.Structure) bool { return h.joins.IsJoining(s) }

// JoinIfAwaited has a replica got if subscriptions wait for one, since the one that
// was here has just been removed.
func (js *joins) JoinIfAwaited(s id.Structure, hint id.Node) {
	h := js.host
	if !h.subscribers.awaits(s) || h.env.Leaving.Load() {
		return
	}
	if err := h.Join(s, hint); err != nil {
		h.env.Logger.Error("no new replica for the subscriptions here", "structure", s.String(), "error", err)
	}
}
