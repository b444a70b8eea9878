package fault

import "errors"

// The errors of TakeSnapshot. The root package documents them.
var (
	ErrNoSnapshot  = errors.New("no subscriber has produced a snapshot")
	ErrReplicaAway = errors.New("not every replica has the snapshot")
)

// ErrNoSubscriber accompanies ErrNoSnapshot if no running program keeps a copy of the structure.
var ErrNoSubscriber = errors.New("no running program keeps a copy of the structure")
