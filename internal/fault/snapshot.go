package fault

import "errors"

// The errors of TakeSnapshot. The root package documents them.
var (
	ErrNoSnapshot  = errors.New("no subscriber has produced a snapshot")
	ErrReplicaAway = errors.New("not every replica is done")
)

// ErrNoSubscriber accompanies ErrNoSnapshot if no running program keeps a copy of the structure.
var ErrNoSubscriber = errors.New("no running program keeps a copy of the structure")

// ErrPartialSnapshot is the reason to refuse the snapshot of a subscriber that may keep no copy of the structure.
var ErrPartialSnapshot = errors.New("a subscriber's snapshot may be less than the whole state")
