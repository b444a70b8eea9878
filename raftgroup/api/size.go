package api

// StateSizer is an optional interface of a StateMachine. See copycat.StateSizer.
type StateSizer interface {
	StateSize() int64
}
