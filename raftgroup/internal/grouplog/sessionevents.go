package grouplog

import "github.com/copycat-replication/copycat/raftgroup/api"

// SessionEvent is the opening or the end of a session.
type SessionEvent struct {
	Session uint64
	Kind    Kind // KindSessionOpen, KindSessionClose or KindSessionExpire
}

// Change returns the event as state machines see it.
func (e SessionEvent) Change() api.SessionChange {
	switch e.Kind {
	case KindSessionOpen:
		return api.SessionOpened
	case KindSessionClose:
		return api.SessionClosed
	}
	return api.SessionExpired
}

// InitialSessionEvents opens every live session. A state machine's history starts at the base, which
// knows no sessions, so it hears of the earlier ones there.
func (s *State) InitialSessionEvents() []SessionEvent {
	var events []SessionEvent
	for _, live := range s.Sessions.Sorted() {
		events = append(events, SessionEvent{live.ID, KindSessionOpen})
	}
	return events
}

// sessionEvents lists what an entry did to sessions, in order.
func (o *Outcome) sessionEvents() []SessionEvent {
	var events []SessionEvent
	for _, ended := range o.Ended {
		events = append(events, SessionEvent{ended, KindSessionExpire})
	}
	if o.OK && (o.Kind == KindSessionOpen || o.Kind == KindSessionClose || o.Kind == KindSessionExpire) {
		events = append(events, SessionEvent{o.Session, o.Kind})
	}
	return events
}
