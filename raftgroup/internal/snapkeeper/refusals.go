package snapkeeper

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
)

// A subscriber that fails to produce a snapshot, or declines because its copy is incomplete, commits a refusal.
// The request then goes to the other subscribers in turn. Such a round keeps its attempt number, so the leader's
// pause doubles for each round and not for each subscriber.

// Refusals follows the requests and refusals in the log since the last snapshot. They are not part of the applied state.
// Unlike a Keeper, it must outlast a quiesced period. The zero value has seen none.
type Refusals struct {
	search   *search // nil while no snapshot is requested
	voidUpTo uint64  // index of the newest last resort that another snapshot has made unnecessary
}

// search is the search for the producer of one snapshot.
type search struct {
	sessions   map[uint64]response
	round      round
	last       grouppb.SnapshotRefusal // of the newest request that was refused
	declined   bool                    // an incomplete copy has refused, which proves that there is state
	lastResort uint64                  // index of the newest request of that kind
	pressedAt  uint64                  // the first index after this replica noticed the pressure; 0: there is none
	wait       wait
	budget     logBudget
	changedAt  time.Time // when the last request or refusal was applied
	dueSince   time.Time // when Continue has first found a request to propose since then
	proposedAt time.Time // when Continue has proposed a request since then
}

// round is a series of requests with one attempt number.
type round struct {
	attempt  uint32
	first    uint64 // index of its first request
	began    time.Time
	required bool // a member cannot continue without the snapshot
}

// response is what one session has made of its requests.
type response struct {
	asked, refused uint64 // the indexes of the newest such requests
	incomplete     bool   // the reason of that refusal
}

// Requested follows an applied request for a snapshot, or a refusal.
func (rs *Refusals) Requested(st *grouplog.State, o *grouplog.Outcome, now time.Time) {
	isRefusal := o.Refusal != nil && o.Refusal.Index > st.Announced.Ref.Index
	if st.Request == nil || !o.OK && !isRefusal {
		return
	}
	if rs.search == nil {
		rs.search = &search{sessions: make(map[uint64]response), budget: logBudget{from: st.LogBytes()}}
	}
	s := rs.search
	s.renewAfterLostProducer(st)
	s.changedAt, s.dueSince, s.proposedAt = now, time.Time{}, time.Time{}
	if s.round.first == 0 || s.round.attempt != st.Request.Attempt {
		s.round = round{attempt: st.Request.Attempt, first: st.Request.Index, began: now}
		maps.DeleteFunc(s.sessions, func(session uint64, _ response) bool { return !st.IsLive(session) })
	}
	if isRefusal {
		s.noteRefusal(*o.Refusal, st.Request)
	} else {
		s.noteRequest(o)
	}
	if o.LastResort && s.last.Index == 0 { // an announcement has overtaken it
		rs.voidUpTo = o.Index
	}
}

func (s *search) noteRequest(o *grouplog.Outcome) {
	r := s.sessions[o.Session]
	r.asked = o.Index
	s.sessions[o.Session] = r
	s.round.required = s.round.required || o.Required && !o.Dispensable
	if o.LastResort {
		s.lastResort, s.wait = o.Index, wait{}
	}
}

func (s *search) noteRefusal(refusal grouppb.SnapshotRefusal, pending *grouplog.SnapshotRequest) {
	if r := s.sessions[refusal.Session]; refusal.Index > r.refused {
		s.sessions[refusal.Session] = response{asked: max(r.asked, refusal.Index), refused: refusal.Index, incomplete: refusal.Incomplete}
	}
	s.declined = s.declined || refusal.Incomplete
	isUnasked := refusal.Index == pending.Index && refusal.Session != pending.Session
	if refusal.Index > s.last.Index && !isUnasked {
		s.last = refusal
	}
}

// Announced follows an applied announcement. That of a slow producer may come after a request for the last resort.
func (rs *Refusals) Announced() {
	if rs.search != nil {
		*rs = Refusals{voidUpTo: max(rs.voidUpTo, rs.search.lastResort)}
	}
}

// IsRefused reports whether the producer of the pending request has refused it. st may be nil.
func (rs *Refusals) IsRefused(st *grouplog.State) bool {
	return rs.LastRefuser(st) != 0 && rs.search.last.Index == st.Request.Index
}

// HasRefused reports whether a session has refused any request since the last snapshot.
func (rs *Refusals) HasRefused(session uint64) bool { return rs.responseOf(session).refused != 0 }

func (rs *Refusals) wasDeclined() bool { return rs.search != nil && rs.search.declined }

func (rs *Refusals) responseOf(session uint64) response {
	if rs.search == nil {
		return response{}
	}
	return rs.search.sessions[session]
}

// Attempt returns the attempt number with which a request stays in the current round.
func (rs *Refusals) Attempt() uint32 {
	if rs.search == nil {
		return 0
	}
	return rs.search.round.attempt
}

// mayRequire reports whether the pending request is refused, in a round that does not know that a member needs the snapshot.
func (rs *Refusals) mayRequire(st *grouplog.State) bool {
	return rs.IsRefused(st) && !rs.search.round.required
}

// LastRefuser returns the session that has refused last, or 0 if no session has refused the pending snapshot.
func (rs *Refusals) LastRefuser(st *grouplog.State) uint64 {
	if rs.search == nil || st == nil || st.Request == nil {
		return 0
	}
	return rs.search.last.Session
}

// Continue proposes the next request of the round, if there is one. It needs a LastRefuser.
//
// The replica of that session calls it, because a leader of an older release ignores refusals. The leader calls it too,
// because that process may have ended, and leaves it the time of one retry.
func (rs *Refusals) Continue(f Facts, c Candidates, retry time.Duration) []Action {
	s := rs.search
	request := rs.next(f, c)
	sched.TrackSince(&s.dueSince, request != nil, f.Now)
	hasTurn := f.Now.Sub(s.changedAt) >= retry
	if refuser := f.State.Sessions.Live[s.last.Session]; refuser != nil {
		hasTurn = refuser.Node == f.Node || f.Now.Sub(s.dueSince) >= retry
	}
	if request == nil || !hasTurn || f.Now.Sub(s.proposedAt) < retry {
		return nil
	}
	s.proposedAt = f.Now
	return []Action{Request{request}}
}

// IsRoundOver reports whether the pending request is refused, and no session is left to ask before the next round.
func (rs *Refusals) IsRoundOver(f Facts, c Candidates) bool {
	return rs.IsRefused(f.State) && rs.next(f, c) == nil
}

// next returns the request that continues the round, or nil.
func (rs *Refusals) next(f Facts, c Candidates) *grouppb.SnapshotRequest {
	s, st := rs.search, f.State
	sessions, isRefused := trustedSessions(st), rs.IsRefused(st)
	request := &grouppb.SnapshotRequest{Attempt: st.Request.Attempt}
	if rs.IsLastResort(st.Request.Index) && !isRefused {
		return nil
	}
	if s.needsLastResort(f, c, sessions) {
		if request.Session = s.choose(f, c, sessions, func(r response) bool { return r.incomplete }); request.Session != 0 {
			request.LastResortAt = st.Index
			return request
		}
	}
	isPassedOver := s.wait.total > 0 && f.Now.Sub(s.changedAt) >= answerTime+productionTime(st)
	if !isRefused && !isPassedOver {
		return nil
	}
	request.Session = s.choose(f, c, sessions, func(r response) bool {
		isOwedARequest := r.asked < s.pressedAt && !r.incomplete
		return isOwedARequest || isRefused && r.asked < s.round.first
	})
	if request.Session == 0 {
		return nil
	}
	return request
}

// choose returns the eligible session that was asked least recently, or 0. That order keeps a session that never
// answers from hiding the sessions after it. Sessions on nodes that are unwell come last.
func (s *search) choose(f Facts, c Candidates, sessions []*grouplog.Session, isEligible func(response) bool) uint64 {
	nodes := c.withReplica(f.State)
	eligible := slices.DeleteFunc(slices.Clone(sessions), func(session *grouplog.Session) bool {
		return !isEligible(s.sessions[session.ID]) || !isRunning(session, nodes)
	})
	if len(eligible) == 0 {
		return 0
	}
	slices.SortStableFunc(eligible, func(a, b *grouplog.Session) int { return cmp.Compare(s.sessions[a.ID].asked, s.sessions[b.ID].asked) })
	firstWell := slices.IndexFunc(eligible, func(session *grouplog.Session) bool { return !c.IsUnwell(session.Node) })
	return eligible[max(firstWell, 0)].ID
}
