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

// Tally follows the requests and answers in a group's log. The zero value has seen none.
type Tally struct {
	answers   map[uint64]answer // by session
	lastPoll  uint64            // the index of the newest poll
	polledAt  time.Time
	polls     int  // since the last snapshot
	passed    bool // a request was passed on since the last poll or snapshot
	stateless bool // the last snapshot was empty by everybody's answer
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

// Unanswered returns the index of the poll that a session has yet to answer, or 0. t may be nil.
func (t *Tally) Unanswered(session uint64) uint64 {
	if t == nil || session > t.lastPoll || t.answers[session].index >= t.lastPoll {
		return 0
	}
	return t.lastPoll
}

// Subscriber is a live session that could produce a snapshot.
type Subscriber struct {
	Session uint64 // also the index at which it opened
	Down    bool   // gossip does not see its process
}

// Facts describe an empty snapshot that its producer holds back.
type Facts struct {
	Now        time.Time
	Index      uint64
	Superseded bool         // the log has a later request
	Others     []Subscriber // those that are most likely to have the state first
	LogTooLong bool         // the disk cannot wait for a snapshot much longer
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
		if !s.Down && !t.WasEmpty(s.Session) {
			untried = append(untried, s.Session)
		}
	}
	switch {
	case missing == 0:
		return Adopt, 0
	case f.Superseded:
		return Discard, 0
	case polled > 0:
		return Wait, 0
	case len(untried) > 0 && !t.passed:
		return Pass, untried[t.polls%len(untried)]
	}
	return Poll, 0
}

// isExcused reports whether the snapshot needs no answer from a subscriber. One that is down may be restarting or
// cut off, so it normally counts until its session expires. One that runs and is silent counts for however long,
// unless it had no state at the last snapshot and the disk is at risk.
func (t *Tally) isExcused(s Subscriber, f Facts) bool {
	switch {
	case s.Down:
		return t.stateless || f.LogTooLong
	case s.Session > f.Index:
		return t.polls >= maxPolls
	}
	overdue := t.lastPoll == f.Index && f.Now.Sub(t.polledAt) >= answerTime
	return t.stateless && f.LogTooLong && overdue
}
