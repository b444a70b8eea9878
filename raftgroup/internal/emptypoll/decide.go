package emptypoll

import (
	"slices"
	"time"
)

const (
	// maxPolls is how many polls are repeated for subscribers that arrived after them. Without a limit, a stream
	// whose subscribers keep coming and going would never be compacted.
	maxPolls = 4
	// answerTime is how long a running subscriber always has to answer a poll.
	answerTime = 10 * time.Second
	// silentLogLimit is how much log waits for a running subscriber of a stream that does not answer.
	silentLogLimit = 64 << 20

	// maxWait and absentLogLimit bound the wait for absent subscribers.
	maxWait        = time.Hour
	absentLogLimit = 512 << 20
)

// Content says what a group's last snapshot holds.
type Content uint8

// The contents.
const (
	HadBytes   Content = iota // also if the snapshot cannot be read, and if there is only a base with bytes
	NoSnapshot                // and an empty base
	WasEmpty
)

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
	Last       Content      // of the last snapshot
	LastIndex  uint64       // of the last snapshot
	LogBytes   int64        // after the last snapshot, with at most 64 MiB from before the request
	DiskShort  bool         // on this node
	HasState   bool         // a copy with state has declined this snapshot
	// Urgent says that the snapshot frees the space of deleted data, or retires a key. It does not wait for subscribers
	// that have unsubscribed, or that only the last snapshot's bytes suggest.
	Urgent bool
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
	t.OnHeld(f.LastIndex, f.Now)
	if f.LastIndex > 0 && f.LastIndex == t.stateless {
		f.Last = WasEmpty // also if this replica has yet to fetch it
	}
	awaitsAbsent := f.HasState || t.awaitsAbsent(f)
	if awaitsAbsent {
		t.polls = 0 // the subscriber that returns must be asked, however many polls there were without it
	}
	var untried []uint64
	missing, polled := 0, 0
	for _, s := range f.Others {
		if t.answers[s.Session].index == f.Index || f.isAbsent(s) || t.isExcused(s, f) {
			continue
		}
		missing++
		if t.lastPoll == f.Index && s.Session < f.Index {
			polled++
		}
		if !s.Full && !t.WasEmpty(s.Session) {
			untried = append(untried, s.Session)
		}
	}
	switch {
	case missing == 0 && !awaitsAbsent:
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

// isAbsent reports whether a subscriber is awaited only within the budget.
func (f Facts) isAbsent(s Subscriber) bool { return s.Down || s.Full && f.Last == WasEmpty }

// awaitsAbsent reports whether the snapshot still waits for a subscriber that cannot answer now.
func (t *Tally) awaitsAbsent(f Facts) bool {
	wasSilent := slices.ContainsFunc(f.Others, func(s Subscriber) bool { return s.Down && t.owesAnswer(s.Session) })
	if f.Now.Sub(t.heldSince) >= maxWait && !wasSilent {
		return false
	}
	hasAbsent := slices.ContainsFunc(f.Others, func(s Subscriber) bool {
		return f.isAbsent(s) && t.answers[s.Session].index != f.Index
	})
	switch {
	case !f.affords(absentLogLimit):
		return false
	case hasAbsent || f.isRecent(t.lastExpired):
		return true
	case f.Urgent:
		return false
	case f.Last == WasEmpty:
		return f.isRecent(t.lastExit)
	}
	return f.Last == HadBytes || f.isRecent(t.lastUnknown)
}

// isRecent reports whether a subscriber that has gone may still return. It no longer counts after an empty snapshot
// has been adopted without it.
func (f Facts) isRecent(e exit) bool {
	passedOver := f.Last == WasEmpty && e.index < f.LastIndex
	return e.index > 0 && !passedOver && f.Now.Sub(e.at) < maxWait
}

// isExcused reports whether the snapshot needs no answer from a running subscriber. One that is silent counts for
// however long, unless there is evidence that the group is a stream: a full disk can be repaired, and lost data cannot.
func (t *Tally) isExcused(s Subscriber, f Facts) bool {
	if s.Session > f.Index {
		return t.polls >= maxPolls
	}
	isStream := f.Last == WasEmpty || f.LastIndex == 0 && t.WasEmpty(s.Session)
	overdue := t.lastPoll == f.Index && f.Now.Sub(t.polledAt) >= answerTime
	return isStream && overdue && !f.affords(silentLogLimit)
}

// affords reports whether the log may go on growing towards a limit.
func (f Facts) affords(limit int64) bool { return !f.DiskShort && f.LogBytes < limit }
