package grouplog

// SessionEvent is the opening or the end of a session.
type SessionEvent struct {
	Session uint64
	Kind    Kind // KindSessionOpen, KindSessionClose or KindSessionExpire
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
