package emptypoll

import (
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
)

// Tally follows the requests and answers in a group's log. The zero value has seen none.
type Tally struct {
	answers   map[uint64]answer // by session
	lastPoll  uint64            // the index of the newest poll
	polledAt  time.Time
	polls     int    // since the last snapshot, or the last wait for an absent subscriber
	passed    bool   // a request was passed on since the last poll or snapshot
	stateless uint64 // the index of the last snapshot that was empty by everybody's answer

	heldSince time.Time // when the first result after the snapshot heldAfter was held back; zero: none was
	heldAfter uint64

	lastExit    exit // of any session
	lastUnknown exit // of a session that has never answered "empty"
	lastExpired exit // of such a session that has not unsubscribed
}

// exit is the end of a session.
type exit struct {
	index uint64
	at    time.Time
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

// OnExit records that the entry at an index has closed or expired the session of a subscriber with a provider.
func (t *Tally) OnExit(session, index uint64, expired bool, now time.Time) {
	t.lastExit = exit{index, now}
	if t.WasEmpty(session) {
		return
	}
	if t.lastUnknown = t.lastExit; expired {
		t.lastExpired = t.lastExit
	}
	if t.owesAnswer(session) && !t.heldSince.IsZero() {
		t.heldSince = now
	}
}

// owesAnswer reports whether a session has never answered "empty", although a poll has asked it since the last snapshot.
// The time in which it was running and silent, as with a full disk, must not use up the hour that it gets when it is gone.
func (t *Tally) owesAnswer(session uint64) bool {
	return session < t.lastPoll && t.lastPoll > t.heldAfter && !t.WasEmpty(session)
}

// OnHeld records that an empty result was held back. lastIndex is that of the last snapshot.
func (t *Tally) OnHeld(lastIndex uint64, now time.Time) {
	if !t.HasHeld(lastIndex) {
		t.heldSince, t.heldAfter = now, lastIndex
	}
}

// HasHeld reports whether an empty result was held back since the snapshot at an index. t may be nil.
func (t *Tally) HasHeld(lastIndex uint64) bool {
	return t != nil && !t.heldSince.IsZero() && t.heldAfter == lastIndex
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
func (t *Tally) OnSnapshot(producer, index, previousIndex uint64, stateless bool) (withoutState []id.Node) {
	t.polls, t.passed = 0, false
	if stateless {
		t.stateless = index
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
