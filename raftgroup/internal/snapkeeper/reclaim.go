package snapkeeper

import (
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
)

// Regular snapshots are paid for by later writes, but a mass deletion may be the last write. So a subscriber's replica
// requests a snapshot itself when the last one and the log after it are much larger than the state, or when a small
// state lies behind a long log.

const (
	// SettleTime is how long a group has had no commit when it reclaims.
	SettleTime = time.Second
	// BusyWait is how long a busy group waits instead.
	BusyWait = 10 * time.Second
	// turnTime separates the requests of different nodes, so that one is usually enough.
	turnTime = 500 * time.Millisecond
	maxTurns = 4
)

// Reclaimer decides when such a request is due, and when a busy group postpones a snapshot. The zero value is ready.
type Reclaimer struct {
	commits     uint64
	committedAt time.Time // when commits last changed
	wantedSince time.Time // of a snapshot
	postponedAt time.Time // when a wanted snapshot was last postponed
}

// Producer describes a subscription on this node that can produce a snapshot.
type Producer struct {
	Session   uint64
	Size      int64 // of its next snapshot, if Known
	Known     bool
	Sized     bool // its state machine has given the size
	Leaving   bool
	Restarted bool // its replica had a log when it started
	Last      *Attempt
}

// Attempt is the last snapshot that was requested for a subscription, and the state then. The zero value is none.
type Attempt struct {
	at             time.Time
	index, commits uint64
	size           int64
}

// MayReclaim reports whether a snapshot of any size could be worth requesting. slack is how many dead bytes are not.
func MayReclaim(st *grouplog.State, slack int64) bool {
	return st.StoredBytes() >= slack || st.IsReplayCostly(0)
}

// IsWorthAsking reports whether the producer's snapshot would free enough space, or spare new subscribers a long replay.
func (p Producer) IsWorthAsking(f Facts, slack int64) bool {
	st := f.State
	if st.Digests.IsOutvoted(p.Session) {
		return false
	}
	newest, worth := st.Announced.Ref.Index, p.Size/2
	if f.DiskFull {
		worth = p.Size / 16
	} else if p.Sized && p.Known && st.Request == nil && st.IsReplayCostly(p.Size) {
		return true
	}
	if st.Request != nil {
		// The leader repeats a request that fails, but ever more slowly. On a full disk it was probably for a larger state.
		if newest = st.Request.Index; !f.DiskFull || !st.ChangedSinceRequest() && p.Last.size == p.Size {
			return false
		}
	}
	isUnchanged := p.Last.commits == st.Commits && p.Last.size == p.Size
	if !p.Last.at.IsZero() && newest > p.Last.index && isUnchanged {
		return false // it has been tried, and the estimate was too low
	}
	freesEnough := p.Known && st.StoredBytes()-p.Size >= max(slack, worth)
	return freesEnough && (!f.DiskFull || f.Disk.Fits(p.Size))
}

// Asked records that a request for the producer was proposed.
func (p Producer) Asked(st *grouplog.State, now time.Time) {
	*p.Last = Attempt{at: now, index: st.Index, commits: st.Commits, size: p.Size}
}

// Tick notes whether the group has committed changes.
func (r *Reclaimer) Tick(st *grouplog.State, now time.Time) {
	if r.commits != st.Commits {
		r.commits, r.committedAt = st.Commits, now
	}
}

// HasSeen reports whether nothing was committed since the last Tick.
func (r *Reclaimer) HasSeen(st *grouplog.State) bool { return r.commits == st.Commits }

// IsBusy reports whether changes keep coming.
func (r *Reclaimer) IsBusy(st *grouplog.State, now time.Time) bool {
	return !r.HasSeen(st) || now.Sub(r.committedAt) < SettleTime
}

// NoteWanted says whether any producer here is worth asking.
func (r *Reclaimer) NoteWanted(wanted bool, now time.Time) {
	sched.TrackSince(&r.wantedSince, wanted, now)
}

// NotePostponed records whether the snapshot of a producer that is worth asking is postponed now.
func (r *Reclaimer) NotePostponed(f Facts, p Producer) {
	if r.Postpones(f, p.Size) {
		r.postponedAt = f.Now
	}
}

// IsDue reports whether a producer that is worth asking is to be asked now. retry is the least time between two requests.
func (r *Reclaimer) IsDue(f Facts, p Producer, retry time.Duration) bool {
	if !p.Leaving && r.Postpones(f, p.Size) {
		return false
	}
	due := sched.Earlier(r.wantedSince.Add(BusyWait), r.committedAt.Add(SettleTime))
	if p.Last.at.IsZero() && p.Restarted || due.Before(r.wantedSince) { // this process may be as short as the last
		due = r.wantedSince
	}
	// A postponement ends on all replicas at the same entry, so the turns begin after it, and after the leader's own
	// request. A replica whose disk has run low does not wait for that.
	if afterLeader := r.postponedAt.Add(SettleTime); afterLeader.After(due) && f.HasSpaceForLog(p.Size) {
		due = afterLeader
	}
	hasTurn := p.Leaving || !f.Now.Before(due.Add(turnOf(p.Session, f)))
	return hasTurn && f.HasLeader && f.Now.Sub(p.Last.at) >= retry
}

// turnOf is how long a session leaves the request to older sessions on other nodes.
func turnOf(session uint64, f Facts) time.Duration {
	turns := 0
	for _, other := range f.State.Sessions.Live {
		if other.ID < session && other.Node != f.Node {
			if turns++; turns == maxTurns {
				break
			}
		}
	}
	return time.Duration(turns) * turnTime
}

// Postpones reports whether the next snapshot, of about size bytes, waits for a longer log. It does so only
// while changes keep coming, no member's disk is full, this one has space for that log and the snapshot, and every
// other member can end the wait.
// The decision is local: replicas learn of a snapshot from the request in the log.
func (r *Reclaimer) Postpones(f Facts, size int64) bool {
	if !r.IsBusy(f.State, f.Now) || f.Shortage || !f.State.MayPostponeSnapshot(size) {
		return false
	}
	return allMembersSubscribe(f.State) && f.Disk.HasRoom(f.Disk.SpaceForLog(size))
}

// allMembersSubscribe reports whether every member's node has a subscriber. Only a member knows its free space, and
// only a subscriber requests a snapshot. A member without one would fill its disk with the longer log, and then
// have no space for the snapshot that frees it.
func allMembersSubscribe(st *grouplog.State) bool {
	for _, node := range st.Members {
		if !hasLocalSession(st, node) {
			return false
		}
	}
	return true
}

// hasLocalSession reports whether a node has a session that is not a proxy's.
func hasLocalSession(st *grouplog.State, node id.Node) bool {
	for _, s := range st.Sessions.Live {
		if s.Node == node && !s.IsProxy() {
			return true
		}
	}
	return false
}
