// Package emptypoll decides whether a group may adopt a snapshot of no bytes.
//
// A program that only writes still has to pass a provider, and passes one that returns nothing. Adopting that result
// would erase everybody's state. But a stream without state and an emptied map return nothing too, and their logs
// must be compacted. So the producer of an empty snapshot holds it back, and asks the other subscribers:
//
//  1. It passes the request to one subscriber that has never answered "empty". That one usually has the state.
//     Older releases take part in this step only, and store whatever their provider returns.
//  2. If that result is empty too, or there is no such subscriber, a poll asks all subscribers at one index. Each
//     stores a snapshot or answers "empty". The empty snapshot is adopted once all have answered.
//
// Only answers for the snapshot's own index count. A map that was empty one entry earlier may have a key by now.
//
// The answers travel in the log, but are not part of the applied state. A replica that has missed some asks again.
package emptypoll

import (
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
)

// maxPolls is how many polls are repeated for subscribers that arrived after them. Without a limit, a stream
// whose subscribers keep coming and going would never be compacted.
const maxPolls = 4

// answerTime is how long a running subscriber always has to answer a poll.
const answerTime = 10 * time.Second

// expiredGrace is how long a subscriber counts after its session has expired. It may only be cut off.
const expiredGrace = time.Hour

// How much log may wait for a silent subscriber that has no known state, and for one that is down.
const silentLogLimit, downLogLimit = 64 << 20, 512 << 20

// Tally follows the requests and answers in a group's log. The zero value has seen none.
type Tally struct {
	answers   map[uint64]answer // by session
	lastPoll  uint64            // the index of the newest poll
	polledAt  time.Time
	polls     int       // since the last snapshot
	passed    bool      // a request was passed on since the last poll or snapshot
	stateless bool      // the last snapshot was empty by everybody's answer
	graceEnd  time.Time // of the last expired session that may have state
}

type answer struct {
	index    uint64 // of the newest request that the session has answered
	node     id.Node
	reported bool
}

// OnAnswer records that a session's result for the request at an index was empty.
func (t *Tally) OnAnswer(session uint64, node id.Node, index uint64) {
	a := t.answers[session]
	a.node, a.index = node, max(a.index, index)
	lazymap.Put(&t.answers, session, a)
}

// OnExpired records that a session has expired.
func (t *Tally) OnExpired(session uint64, now time.Time) {
	if !t.WasEmpty(session) {
		t.graceEnd = now.Add(expiredGrace)
	}
}

// OnPass records that a request was passed on.
func (t *Tally) OnPass() { t.passed = true }

// OnPoll records a poll at an index.
func (t *Tally) OnPoll(index uint64, now time.Time) {
	t.lastPoll, t.polledAt, t.passed = index, now, false
	t.polls++
}

// OnSnapshot records an adopted snapshot. Unless that is stateless, it returns the nodes of the sessions that have
// answered "empty" since the previous snapshot. Each session is reported once.
func (t *Tally) OnSnapshot(producer, previousIndex uint64, stateless bool) (withoutState []id.Node) {
	t.polls, t.passed, t.stateless = 0, false, stateless
	if stateless {
		return nil
	}
	delete(t.answers, producer)
	for session, a := range t.answers {
		if a.index > previousIndex && !a.reported {
			a.reported = true
			t.answers[session] = a
			withoutState = append(withoutState, a.node)
		}
	}
	slices.SortFunc(withoutState, id.Node.Compare)
	return slices.Compact(withoutState)
}

// Prune forgets the sessions that have ended.
func (t *Tally) Prune(isLive func(session uint64) bool) {
	maps.DeleteFunc(t.answers, func(session uint64, _ answer) bool { return !isLive(session) })
}

// WasEmpty reports whether a session's last known result was empty. t may be nil.
func (t *Tally) WasEmpty(session uint64) bool { return t != nil && t.answers[session].index > 0 }

// Answered returns the index of a session's last answer, and that of the last poll that has asked it. t may be nil.
func (t *Tally) Answered(session uint64) (answer, poll uint64) {
	if t == nil || session > t.lastPoll {
		return 0, 0
	}
	return t.answers[session].index, t.lastPoll
}

// Subscriber is a live session that could produce a snapshot.
type Subscriber struct {
	Session uint64 // also the index at which it opened
	Down    bool   // gossip does not see its process
	Full    bool   // its disk is full, so it receives no poll
}

// Facts describe an empty snapshot that its producer holds back.
type Facts struct {
	Now        time.Time
	Index      uint64
	Superseded bool         // the log has a later request
	Others     []Subscriber // those that are most likely to have the state first
	First      bool         // the group has no snapshot yet
	LogBytes   int64        // after the last snapshot
	DiskShort  bool         // on this node
}

// Action is what the producer does with its empty snapshot.
type Action uint8

// The actions.
const (
	Adopt   Action = iota // announce it
	Wait                  // for more answers
	Pass                  // request a snapshot from another session
	Poll                  // request one from all sessions
	Discard               // a later request takes its place
)

// Decide returns the next action, and for Pass the session to ask.
func (t *Tally) Decide(f Facts) (_ Action, session uint64) {
	var untried []uint64
	missing, polled := 0, 0
	for _, s := range f.Others {
		if t.answers[s.Session].index == f.Index || t.isExcused(s, f) {
			continue
		}
		missing++
		if t.lastPoll == f.Index && s.Session < f.Index {
			polled++
		}
		if !s.Down && !s.Full && !t.WasEmpty(s.Session) {
			untried = append(untried, s.Session)
		}
	}
	awaitsExpired := f.Now.Before(t.graceEnd) && f.affords(downLogLimit)
	switch {
	case missing == 0 && !awaitsExpired:
		return Adopt, 0
	case f.Superseded:
		return Discard, 0
	case polled > 0 || missing == 0:
		return Wait, 0
	case len(untried) > 0 && !t.passed:
		return Pass, untried[t.polls%len(untried)]
	}
	return Poll, 0
}

// isExcused reports whether the snapshot needs no answer from a subscriber. One that runs and is silent counts for
// however long, unless there is evidence that the group is a stream: a full disk can be repaired, and lost data cannot.
func (t *Tally) isExcused(s Subscriber, f Facts) bool {
	wasEmpty := t.WasEmpty(s.Session)
	switch absent := s.Down || s.Full; {
	case absent && t.stateless && wasEmpty:
		return true
	case s.Down:
		return !f.affords(downLogLimit)
	case s.Session > f.Index:
		return t.polls >= maxPolls
	}
	isStream := t.stateless || f.First && wasEmpty
	overdue := t.lastPoll == f.Index && f.Now.Sub(t.polledAt) >= answerTime
	return isStream && overdue && !f.affords(silentLogLimit)
}

// affords reports whether the log may go on growing towards a limit.
func (f Facts) affords(limit int64) bool { return !f.DiskShort && f.LogBytes < limit }
