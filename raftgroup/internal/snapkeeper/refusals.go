package snapkeeper

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
)

// A subscriber that fails to produce a snapshot, or whose result may be less than the whole state, commits a refusal.
// The request then goes to the other subscribers in turn. Such a round keeps its attempt number, so the leader's
// pause doubles for each round and not for each subscriber. Nothing overrides a refusal: the log grows instead.

var (
	errNoProducer = errors.New("the log has grown far past its snapshot threshold, because no subscriber with a copy runs")
	errUnanswered = errors.New("the log has grown far past its snapshot threshold, because some subscribers have refused the snapshot and the others do not answer")
	errAllRefused = errors.New("a snapshot is due, and every subscriber has refused it")
)

// Refusals follows the requests and refusals in the log since the last snapshot. They are not part of the applied state.
// Unlike a Keeper, it must outlast a quiesced period. The zero value has seen none.
type Refusals struct {
	search *search // nil while no snapshot is requested
}

// search is the search for the producer of one snapshot.
type search struct {
	sessions   map[uint64]response
	round      round
	last       grouppb.SnapshotRefusal // of the newest request that was refused
	changedAt  time.Time               // when the last request or refusal was applied
	dueSince   time.Time               // when Continue has first found a request to propose since then
	proposedAt time.Time               // when Continue has proposed a request since then
}

// round is a series of requests with one attempt number.
type round struct {
	attempt  uint32
	first    uint64 // index of its first request
	began    time.Time
	required bool // a member lacks a snapshot
}

// response is what one session has made of its requests.
type response struct {
	asked, refused uint64 // the indexes of the newest such requests
	incomplete     bool   // the reason of any of its refusals; release 0.14 says so only in the first
}

// Requested follows an applied request for a snapshot, or a refusal.
func (rs *Refusals) Requested(st *grouplog.State, o *grouplog.Outcome, now time.Time) {
	isRefusal := o.Refusal != nil && o.Refusal.Index > st.Announced.Ref.Index
	if st.Request == nil || !o.OK && !isRefusal {
		return
	}
	if rs.search == nil {
		rs.search = &search{sessions: make(map[uint64]response)}
	}
	s := rs.search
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
}

func (s *search) noteRequest(o *grouplog.Outcome) {
	r := s.sessions[o.Session]
	r.asked = o.Index
	s.sessions[o.Session] = r
	s.round.required = s.round.required || o.Required
}

func (s *search) noteRefusal(refusal grouppb.SnapshotRefusal, pending *grouplog.SnapshotRequest) {
	if r := s.sessions[refusal.Session]; refusal.Index > r.refused {
		s.sessions[refusal.Session] = response{asked: max(r.asked, refusal.Index), refused: refusal.Index, incomplete: r.incomplete || refusal.Incomplete}
	}
	isUnasked := refusal.Index == pending.Index && refusal.Session != pending.Session
	if refusal.Index > s.last.Index && !isUnasked {
		s.last = refusal
	}
}

// Announced follows an applied announcement.
func (rs *Refusals) Announced() { rs.search = nil }

// WhyUncompacted returns api.GroupStatus.Uncompacted. local is the reason of a refusal on this node, or nil.
func (rs *Refusals) WhyUncompacted(st *grouplog.State, local error) error {
	switch {
	case !st.Sessions.HasProducer():
		if st.IsSnapshotOverdue() {
			return errNoProducer
		}
	case rs.LastRefuser(st) == 0:
	case rs.haveAllRefused(st):
		return explain(errAllRefused, st, local)
	case st.IsSnapshotOverdue():
		return explain(errUnanswered, st, local)
	}
	return nil
}

func (rs *Refusals) haveAllRefused(st *grouplog.State) bool {
	for _, s := range st.Sessions.Live {
		if !s.IsProxy() && !rs.HasRefused(s.ID) {
			return false
		}
	}
	return true
}

func explain(err error, st *grouplog.State, local error) error {
	if st.IsRotationPending() {
		err = fmt.Errorf("the key rotation cannot finish: %w", err)
	}
	if local != nil {
		err = fmt.Errorf("%w; on this node, %w", err, local)
	}
	return err
}

// IsRefused reports whether the producer of the pending request has refused it. st may be nil.
func (rs *Refusals) IsRefused(st *grouplog.State) bool {
	return rs.LastRefuser(st) != 0 && rs.search.last.Index == st.Request.Index
}

// HasRefused reports whether a session has refused any request since the last snapshot.
func (rs *Refusals) HasRefused(session uint64) bool { return rs.responseOf(session).refused != 0 }

// WasAsked reports whether a session has had a request since the last snapshot.
func (rs *Refusals) WasAsked(session uint64) bool { return rs.responseOf(session).asked != 0 }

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
// The replica of that session calls it. The leader calls it too, because that process may have ended, and leaves it
// the time of one retry.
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
//
// It names the session that was asked least recently, so that one which never answers does not hide those after it.
// Among equals the last producer comes first, since it has had the state. Sessions on nodes that are unwell come last.
func (rs *Refusals) next(f Facts, c Candidates) *grouppb.SnapshotRequest {
	s, st := rs.search, f.State
	if !rs.IsRefused(st) {
		return nil
	}
	nodes := c.withReplica(st)
	unasked := slices.DeleteFunc(trustedSessions(st), func(session *grouplog.Session) bool {
		return s.sessions[session.ID].asked >= s.round.first || !isRunning(session, nodes)
	})
	if len(unasked) == 0 {
		return nil
	}
	if i := slices.IndexFunc(unasked, func(session *grouplog.Session) bool { return session.ID == st.Announced.Ref.Maker }); i > 0 {
		unasked = slices.Concat(unasked[i:i+1], unasked[:i], unasked[i+1:])
	}
	slices.SortStableFunc(unasked, func(a, b *grouplog.Session) int { return cmp.Compare(s.sessions[a.ID].asked, s.sessions[b.ID].asked) })
	firstWell := slices.IndexFunc(unasked, func(session *grouplog.Session) bool { return !c.IsUnwell(session.Node) })
	return NewRequest(unasked[max(firstWell, 0)].ID, st.Request.Attempt, false)
}
