package snapkeeper

import (
	"slices"
	"time"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/digestvote"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/snapshot"
)

const (
	announceRetry = 2 * time.Second
	unconfirmed   = "snapshot discarded: the digests do not confirm it"
)

// made is a snapshot that a subscriber on this node has stored, and the log has not announced yet. The zero value is none.
type made struct {
	ref        snapshot.Ref
	check      *digestvote.Check // nil if its producer has no digest for it
	mustShare  bool
	proposedAt time.Time // its announcement
}

func (m *made) exists() bool { return m.ref.Index != 0 }

// Product is a snapshot that a subscriber on this node has stored and pinned.
type Product struct {
	Ref       snapshot.Ref
	HasDigest bool
	IsAccused bool // its producer has disagreed with other copies since it captured the state
	MustShare bool // a caller waits until every replica holds it
}

// Made takes a new snapshot. Review then decides whether it is announced.
func (k *Keeper) Made(f Facts, p Product) []Action {
	if p.IsAccused && !p.HasDigest { // its round has closed while it was written, so no digest can confirm it
		return []Action{Warn{Message: unconfirmed, Index: p.Ref.Index}, Unpin{p.Ref}, RemoveOld}
	}
	e := event{Keeper: k, Facts: f}
	e.dropMade()
	k.made = made{ref: p.Ref, mustShare: p.MustShare}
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
	if e.made.exists() {
		e.do(Unpin{e.made.ref}, RemoveOld)
		e.made = made{}
	}
}

// Unannounced returns the snapshot that was made here and is not announced yet, or zero.
func (k *Keeper) Unannounced() snapshot.Ref { return k.made.ref }

// IsReviewDue reports whether the replica must call Review.
func (k *Keeper) IsReviewDue(now time.Time) bool {
	return k.made.exists() && now.Sub(k.made.proposedAt) >= announceRetry
}

// Review holds the facts that decide whether the unannounced snapshot may be announced.
type Review struct {
	Voter       *digestvote.Voter // of its producer; nil if that subscription has ended
	Subscribers []Subscriber      // all live sessions, oldest first
	AlwaysShare bool              // the node announces no snapshot as optional
}

// Subscriber is a live session, and what this node knows of the node that it is on.
type Subscriber struct {
	*grouplog.Session
	Silent bool // its node does not answer
}

// Review proposes the announcement, until the log has it or a newer one.
func (k *Keeper) Review(f Facts, r Review) []Action {
	e := event{Keeper: k, Facts: f}
	switch wait, ok := k.made.check.Verdict(k.made.ref, r.Voter, f.State, f.HasLeader, f.Now); {
	case wait && !e.awaitsOnlyLostSite(r.Subscribers) && !e.awaitsOnlyIncomplete():
	case !ok:
		e.do(Warn{Message: unconfirmed, Index: k.made.ref.Index})
		e.dropMade()
	default:
		record := &grouppb.SnapshotAnnounce{Ref: grouplog.EncodeRef(k.made.ref), Node: slices.Clone(f.Node[:])}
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
