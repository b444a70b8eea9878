package api

// Durable is an optional interface of a StateMachine. See copycat.Durable.
type Durable interface {
	AppliedPosition() (Position, error)
	SavePosition(p Position) error
}

// DataOwner is an optional interface of a StateMachine, which a Durable must have. See copycat.DataOwner.
type DataOwner interface {
	HasOwnData() (bool, error)
}

// Progress is told which calls a state machine does not get. Its methods must not block.
type Progress interface {
	// Skipped says that the state has reached a position by a snapshot or from its own storage.
	Skipped(through Position)
	// Ended says that the subscription has ended.
	Ended(cause error)
}

// CallObserver is an optional interface of a Progress. Its methods must not block.
type CallObserver interface {
	// Calling precedes each call to the state machine. reached covers that call, and may be zero at first.
	Calling(reached Position)
	// Returned follows it, unless it has panicked.
	Returned()
}
