package snapkeeper

import (
	"time"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

const (
	// maxBackoff bounds the doubling of a producer's time, and of the pause between rounds.
	maxBackoff = 5
	// slowProduction is the lowest rate, in bytes per second, at which a program is expected to write its state.
	slowProduction = 8 << 20
)

// Requests is a leader's record of the snapshots that it has requested. The zero value has none.
type Requests struct {
	wanted     bool // a snapshot is needed, although none is due
	sentAt     time.Time
	sentBehind uint64 // the end of the log then

	pending uint64 // index of the request that waits for its producer
	since   time.Time
	waited  time.Duration // for the requests before that one, since the last announcement
	late    time.Duration // how long a snapshot has taken that came after its timeout
	failed  uint64        // index of the last request whose producer could not store it, or whose digest lost
}

// Next returns the record with which the replica begins a new role. A producer's time runs on: otherwise one that has
// failed would never be passed over while the leadership keeps moving.
func (r *Requests) Next() Requests { return Requests{pending: r.pending, since: r.since} }

// Want has a snapshot requested, although none is due.
func (r *Requests) Want() { r.wanted = true }

// IsWanted reports whether Want was called since the last request.
func (r *Requests) IsWanted() bool { return r.wanted }

// Failed says that the snapshot for the request at an index will not come.
func (r *Requests) Failed(request uint64) { r.failed = request }

// IsNeeded reports whether another snapshot is to be made: one is due, a member lacks one, or perhaps nobody has the newest.
func (r *Requests) IsNeeded(st *grouplog.State, k *Keeper) bool {
	newestIsLost := k.fetch.givenUp == 1 && k.fetch.wanted.Index == 0
	return r.wanted || st.SnapshotDue() || newestIsLost
}

// IsLacked reports whether the next snapshot is needed for another reason than the length of the log. It is then never
// postponed, and never optional.
func (r *Requests) IsLacked(k *Keeper) bool { return r.wanted || k.fetch.givenUp > 0 }

// Follow looks at the log's pending request, which must exist. It reports whether that is a new one.
func (r *Requests) Follow(st *grouplog.State, now time.Time) (isNew bool) {
	request := st.Request
	if isNew = r.pending != request.Index; isNew {
		if r.waited += now.Sub(r.since); request.Attempt == 0 || r.since.IsZero() {
			r.waited = 0
		}
		r.pending, r.since = request.Index, now
	}
	isDecided := st.Digests.IsOutvoted(request.Session) || !st.AwaitsDigests(request.Index)
	if st.Digests.Rejects(request.Session, request.Index) && isDecided {
		r.failed = request.Index
	}
	return isNew
}

// Patience says how long a producer may take.
type Patience struct {
	Timeout time.Duration // at the first attempt
	Paced   time.Duration // in addition, since a limit on bandwidth is not its fault
	Extra   time.Duration // in place of Paced if it is longer, since a large state takes long to write
	Retry   time.Duration // after a failure; also the least time between two requests
}

// ExtraProducerTime returns Patience.Extra for the pending request. A producer that hangs looks like a slow one, so the
// extra time ends when the log since the request has half of the state's size, or when a disk runs low.
func ExtraProducerTime(f Facts) time.Duration {
	size := f.State.Announced.Ref.Size
	extra := time.Duration(max(size-grouplog.SmallState, 0)/slowProduction) * time.Second
	if extra == 0 || f.State.BytesSinceRequest() >= size/2 || !f.HasSpaceForLog(size) {
		return 0
	}
	return extra
}

// IsOverdue reports whether the producer of the pending request has had its time. It measures that by this leader's clock:
// the log's may stall for long, after a leader whose clock was ahead.
func (r *Requests) IsOverdue(st *grouplog.State, now time.Time, p Patience) bool {
	backoff := min(st.Request.Attempt, maxBackoff)
	limit := p.Timeout<<backoff + max(p.Paced, p.Extra, 2*r.late)
	if r.failed == st.Request.Index {
		limit = p.Retry << backoff // the log grows meanwhile, and may take the space that is left
	}
	return !st.IsLive(st.Request.Session) || now.Sub(r.since) >= limit
}

// NextRound returns when the subscribers are asked again, after all have refused. It needs Refusals.IsRoundOver.
func (r *Requests) NextRound(f Facts, p Patience) time.Time {
	round := f.Refusals.search.round
	if r.wanted && !round.required {
		return f.Now
	}
	pause := p.Timeout // each failure of its provider sets a channel subscriber back to the last snapshot
	if r.failed >= round.first {
		pause = p.Retry // a disk has failed, as in IsOverdue
	}
	pause <<= min(round.attempt, maxBackoff)
	if f.State.HasOutgrownRequest() {
		// The state has probably changed. The log grows by a factor between such rounds, which bounds the sum of the replays.
		pause = min(pause, p.Timeout)
	}
	return round.began.Add(pause)
}

// MaySend reports whether the last request is old enough, and applied. The followers commit a request without this
// leader's disk, and each one costs a snapshot.
func (r *Requests) MaySend(st *grouplog.State, lastIndex uint64, now time.Time, p Patience) bool {
	isUnapplied := st.Index <= r.sentBehind && lastIndex > r.sentBehind
	return now.Sub(r.sentAt) >= p.Retry && !isUnapplied
}

// Send returns the request to a producer.
func (r *Requests) Send(k *Keeper, producer uint64, turn Turn, lastIndex uint64, now time.Time) []Action {
	request := NewRequest(producer, turn.Attempt, r.IsLacked(k))
	r.sentAt, r.sentBehind, r.wanted = now, lastIndex, false
	return []Action{Request{request}}
}

// NewRequest returns a request for a snapshot. Every replica takes a required one.
func NewRequest(producer uint64, attempt uint32, required bool) *grouppb.SnapshotRequest {
	return &grouppb.SnapshotRequest{Session: producer, Attempt: attempt, Required: required}
}

// Announced learns how long snapshots take. One that comes after the next request shows a producer that is slow, and not
// stuck. Without more time for that producer, each snapshot would be made several times, or one after the other forever.
func (r *Requests) Announced(st *grouplog.State, now time.Time, timeout time.Duration) {
	if r.since.IsZero() {
		return // this replica has not waited for it
	}
	took := r.waited + now.Sub(r.since)
	if st.Request == nil {
		r.late, r.waited, r.since = min(r.late, took), 0, time.Time{}
	} else {
		// A stall of hours looks the same, and is not to be waited for again. A slow producer will be late again.
		r.late = min(took, 2*r.late+timeout<<maxBackoff)
		r.waited, r.since = 0, now
	}
}
