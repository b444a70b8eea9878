package api

import (
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat/id"
)

// ErrForeignPosition means that a Position is not part of a structure's history.
var ErrForeignPosition = errors.New("position belongs to another history")

// Durable is an optional interface of a StateMachine. See copycat.Durable.
type Durable interface {
	AppliedPosition() (Position, error)
	SavePosition(p Position) error
}

// Progress is told which calls a state machine does not get. Its methods must not block.
type Progress interface {
	// Skipped says that the state has reached a position by a snapshot or from its own storage.
	Skipped(through Position)
	// Ended says that the subscription has ended.
	Ended(cause error)
}

// CheckHistory returns ErrForeignPosition if p is not of the cluster, structure and incarnation of own.
// A zero incarnation in own is not compared.
func CheckHistory(p, own PositionParts) error {
	switch {
	case p.Cluster != own.Cluster:
		return fmt.Errorf("%w: it is of cluster %s, not %s", ErrForeignPosition, p.Cluster, own.Cluster)
	case p.Group.Structure != own.Group.Structure:
		return fmt.Errorf("%w: it is of structure %s, not %s", ErrForeignPosition, p.Group.Structure, own.Group.Structure)
	case p.Group.Incarnation != own.Group.Incarnation && own.Group.Incarnation != id.Incarnation{}:
		return fmt.Errorf("%w: it is of incarnation %s, not %s", ErrForeignPosition, p.Group.Incarnation, own.Group.Incarnation)
	}
	return nil
}
