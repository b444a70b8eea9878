package snapkeeper

import (
	"cmp"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/digestvote"
	"github.com/copycat-replication/copycat/raftgroup/internal/emptypoll"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/snapshot"
)

const (
	announceRetry = 2 * time.Second
	// emptyWaitSpace is the free space below which a disk is too short to wait for absent subscribers.
	emptyWaitSpace = 64 << 20

	unconfirmed = "snapshot discarded: the digests do not confirm it"
)

// madeState says what a subscriber on this node has stored, and the log has not announced yet.
type madeState uint8

const (
	nothingMade madeState = iota
	madeTrusted           // it has bytes, or its producer has shown that it keeps a copy
	madeEmpty             // it is empty, and announced only if package emptypoll agrees
)

// made is a snapshot that is to be announced.
type made struct {
	state      madeState
	ref        snapshot.Ref
	last       LastSnapshot      // if madeEmpty
	check      *digestvote.Check // nil if its producer has no digest for it
	mustShare  bool
	proposedAt time.Time // its announcement, or a question to the other subscribers
}

// Product is a snapshot that a subscriber on this node has stored and pinned.
type Product struct {
	Ref       snapshot.Ref
	HasDigest bool
	IsAccused bool // its producer has disagreed with other copies since it captured the state
	MustShare bool // a caller waits until every replica holds it
	// EmptyAfter is nil, unless the snapshot is empty and its producer has never shown any state.
	EmptyAfter *LastSnapshot
}

// LastSnapshot describes the snapshot that a replica held when it produced an empty one, or its base if Index is 0.
type LastSnapshot struct {
	Index   uint64
	IsEmpty bool // it has none of the user's bytes. False if it cannot be read
}

// Made takes a new snapshot. Review then decides whether it is announced.
func (k *Keeper) Made(f Facts, p Product) []Action {
	if p.IsAccused && !p.HasDigest { // its round has closed while it was written, so no digest can confirm it
		return []Action{Warn{Message: unconfirmed, Index: p.Ref.Index}, Unpin{p.Ref}, RemoveOld}
	}
	isWorse := k.made.state == madeTrusted || k.made.ref.Index > p.Ref.Index // than that of another subscriber here
	if p.EmptyAfter != nil && isWorse {
		return []Action{Unpin{p.Ref}}
	}
	e := event{Keeper: k, Facts: f}
	e.dropMade()
	k.made = made{state: madeTrusted, ref: p.Ref, mustShare: p.MustShare}
	if p.EmptyAfter != nil {
		k.made.state, k.made.last = madeEmpty, *p.EmptyAfter
	}
	if p.HasDigest {
		k.made.check = new(digestvote.Check)
	}
	// Without a state the replica waits for another snapshot, and can announce nothing.
	if f.State == nil || p.Ref.Index <= f.State.Announced.Ref.Index {
		e.dropMade()
	}
	return e.actions
}

// dropMade lets go of what was made here. It was announced and is wanted by now, or another snapshot needs its space.
func (e *event) dropMade() {
	if e.made.state != nothingMade {
		e.do(Unpin{e.made.ref}, RemoveOld)
		e.made = made{}
	}
}

// Unannounced returns the snapshot that was made here and is not announced yet, or zero.
func (k *Keeper) Unannounced() snapshot.Ref { return k.made.ref }

// IsHoldingBack reports whether that snapshot is empty, and only waits: no announcement or question was proposed for it.
func (k *Keeper) IsHoldingBack() bool { return k.made.state == madeEmpty && k.made.proposedAt.IsZero() }

// IsReviewDue reports whether the replica must call Review.
func (k *Keeper) IsReviewDue(now time.Time) bool {
	return k.made.state != nothingMade && now.Sub(k.made.proposedAt) >= announceRetry
}

// Review holds the facts that decide whether the unannounced snapshot may be announced.
type Review struct {
	Voter       *digestvote.Voter // of its producer; nil if that subscription has ended
	ReportsSize bool              // its producer has a StateSizer, whose snapshots reclaim deleted data
	Subscribers []Subscriber      // all live sessions, oldest first
	Empties     *Empties
	AlwaysShare bool // the node announces no snapshot as optional
}

// Subscriber is a live session, and what this node knows of the node that it is on.
type Subscriber struct {
	*grouplog.Session
	Down   bool // gossip does not see its process
	Full   bool // the group goes on without its node, whose disk is full
	Silent bool // its node does not answer
}

// Review proposes the announcement, until the log has it or a newer one.
func (k *Keeper) Review(f Facts, r Review) []Action {
	e := event{Keeper: k, Facts: f}
	if k.made.ref.Index <= f.Refusals.voidUpTo {
		e.do(Warn{Message: "snapshot discarded: the last resort is no longer needed", Index: k.made.ref.Index})
		e.dropMade()
		return e.actions
	}
	if k.made.state == madeEmpty && !e.confirmEmpty(&r) {
		return e.actions
	}
	switch wait, ok := k.made.check.Verdict(k.made.ref, r.Voter, f.State, f.HasLeader, f.Now); {
	case wait && !e.awaitsOnlyLostSite(r.Subscribers) && !e.awaitsOnlyIncomplete():
	case !ok:
		e.do(Warn{Message: unconfirmed, Index: k.made.ref.Index})
		e.dropMade()
	default:
		record := &grouppb.SnapshotAnnounce{Ref: grouplog.EncodeRef(k.made.ref), Node: slices.Clone(f.Node[:]), Stateless: k.made.state == madeEmpty}
		if !r.AlwaysShare && !k.made.mustShare {
			record.Optional = e.markFor(k.made.ref.Size)
		}
		k.made.proposedAt = f.Now
		e.do(Announce{record})
	}
	return e.actions
}

// awaitsOnlyLostSite reports whether the digests that the snapshot lacks are all of silent nodes in the last producer's
// data center. Their replacement may be waiting for this snapshot.
func (e *event) awaitsOnlyLostSite(subscribers []Subscriber) bool {
	return e.newest.kind == announcedRemote && !slices.ContainsFunc(subscribers, func(s Subscriber) bool {
		n, live := e.Gossip.LiveNode(s.Node)
		isLost := !live || s.Silent && n.DataCenter == e.ProducerSite()
		return !isLost && e.State.Digests.Accepts(s.ID, e.made.ref.Index)
	})
}

// awaitsOnlyIncomplete reports whether the digests that the snapshot lacks are all of incomplete copies, which do not vote.
func (e *event) awaitsOnlyIncomplete() bool {
	return !slices.ContainsFunc(e.State.Sessions.Sorted(), func(s *grouplog.Session) bool {
		abstains := s.ID != e.made.ref.Maker && e.Refusals.responseOf(s.ID).incomplete
		return !abstains && e.State.Digests.Accepts(s.ID, e.made.ref.Index)
	})
}

// confirmEmpty reports whether the empty snapshot may be announced. Otherwise it asks the other subscribers, or waits.
func (e *event) confirmEmpty(r *Review) bool {
	ref, request, last := e.made.ref, e.State.Request, e.State.Announced.Ref
	if !r.Empties.tally.HasHeld(last.Index) {
		e.do(ShowStatus)
	}
	action, next := r.Empties.tallied().Decide(emptypoll.Facts{
		Now:        e.Now,
		Index:      ref.Index,
		Superseded: request == nil || request.Index != ref.Index,
		Others:     e.othersWithState(r.Subscribers),
		Last:       e.made.last.content(last.Index),
		LastIndex:  last.Index,
		HasState:   e.Refusals.wasDeclined(),
		Urgent:     e.State.IsRotationPending() || r.ReportsSize,
		LogBytes:   e.Refusals.search.waitedLog(e.State),
		DiskShort:  e.isDiskShort(),
	})
	switch action {
	case emptypoll.Adopt, emptypoll.Wait:
	case emptypoll.Discard:
		e.dropMade()
	case emptypoll.Pass, emptypoll.Poll:
		if next = cmp.Or(next, ref.Maker); !e.State.IsLive(next) {
			e.dropMade() // the leader names another producer
			break
		}
		e.made.proposedAt = e.Now
		e.do(Request{&grouppb.SnapshotRequest{
			Session: next, Attempt: request.Attempt, Poll: action == emptypoll.Poll,
			Empty: &grouppb.EmptyAnswer{Session: ref.Maker, Index: ref.Index},
		}})
	}
	return action == emptypoll.Adopt
}

// content returns what the snapshot that the log has announced last holds, as far as the producer has seen it.
func (l LastSnapshot) content(announced uint64) emptypoll.Content {
	switch {
	case !l.IsEmpty || l.Index < announced:
		return emptypoll.HadBytes
	case l.Index == 0:
		return emptypoll.NoSnapshot
	}
	return emptypoll.WasEmpty
}

// othersWithState lists the other sessions that may have the state: the last producer, and then the oldest first.
func (e *event) othersWithState(subscribers []Subscriber) (others []emptypoll.Subscriber) {
	for _, s := range subscribers {
		if s.ID == e.made.ref.Maker || s.IsProxy() || e.State.Digests.IsOutvoted(s.ID) {
			continue
		}
		place := len(others)
		if s.ID == e.State.Announced.Ref.Maker {
			place = 0
		}
		others = slices.Insert(others, place, emptypoll.Subscriber{Session: s.ID, Down: s.Down, Full: s.Full})
	}
	return others
}
