package raftgroup

import (
	"time"

	"go.etcd.io/raft/v3"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// activeState is the part of a replica's state that is needed only while something is
// under way. Nearly all of it is zero while the replica rests, and a node may hold ten
// thousand that do: so it is released then, and restored by the next step. Owned by the
// step, as the Group is; nobody looks at it between two steps of a replica that rests.
type activeState struct {
	closing        []closingSession
	recordWaiters  map[[16]byte]recordWaiter
	seenOn         map[id.Replica]id.Node // where replicas spoke from
	relays         []relayed
	confirmations  []*leadConfirmation
	removedNotices removedNotices
	replacement    replacement
	acked          lastAck
	commitHint     commitHint
	wards          []ward
	earlyCampaign  earlyCampaign
	snaps          snapshotKeeper
	dispute        dispute
	offeredHistory grouplog.TermHistory // of the leader whose snapshot is being fetched

	unansweredCampaigns int // since it last knew a leader: see campaignBackoff
}

// leaderState is the part of a replica's state that only a leader needs: who becomes
// leader begins without any.
type leaderState struct {
	leader     leaderDuties
	heartbeats heartbeatFilter
	hints      commitHints
}

// restoreActiveState makes a replica ready for a step.
func (g *Group) restoreActiveState() {
	if g.leaderState == nil {
		g.leaderState = new(leaderState)
	}
	if g.activeState != nil {
		return
	}
	g.activeState = new(activeState)
	if g.lead != raft.None {
		g.earlyCampaign.leader = id.Replica(g.lead)
	}
	named := g.files.names()
	g.snaps.held, g.snaps.previous = named[0], named[1]
}

// releaseActiveState lets go of what a replica that rests does not need, where restoreActiveState
// makes the same again.
func (g *Group) releaseActiveState() { g.releaseActiveStateIn(g.term()) }

// releaseActiveStateIn is releaseActiveState in a term.
func (g *Group) releaseActiveStateIn(term uint64) {
	if d := &g.leader; !d.leading && !d.confirmPending && d.changeProposedAt.IsZero() {
		g.leaderState = nil
	}
	a := g.activeState
	if len(a.closing) > 0 || len(a.recordWaiters) > 0 || len(a.seenOn) > 0 || len(a.relays) > 0 || len(a.confirmations) > 0 || len(a.removedNotices) > 0 || a.replacement != (replacement{}) {
		return
	}
	if a.earlyCampaign.leader != id.Replica(g.lead) || a.earlyCampaign.term == term {
		return // it has given up its leader in this term, and is not to do so twice
	}
	k := a.snaps
	if g.files.names() != [2]SnapshotRef{k.held, k.previous} || k.adopting.Index > k.held.Index {
		return
	}
	// What is left are the times when something was done last: long ago, or it would not rest.
	k.held, k.previous, k.adopting, k.wantedBy = SnapshotRef{}, SnapshotRef{}, SnapshotRef{}, id.Node{}
	k.nextFetch, k.announcedAt, k.logUntil = time.Time{}, time.Time{}, time.Time{}
	if k == (snapshotKeeper{}) {
		g.activeState = nil
	}
}
