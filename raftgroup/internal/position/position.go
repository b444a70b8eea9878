// Package position holds the content of an api.Position, which only the engine sees.
package position

import (
	"errors"
	"fmt"
	"math"

	"github.com/copycat-replication/copycat/id"
)

// ErrForeignPosition means that a Position is not part of a structure's history.
var ErrForeignPosition = errors.New("position belongs to another history " +
	"(if a Durable has stored it, save what you need, erase the database and subscribe again; if a read has passed it, read without it)")

// Parts is the content of a Position.
type Parts struct {
	Cluster id.Cluster
	Group   id.Group
	Index   uint64
	Call    uint32
	Time    int64 // log time, which tells apart two histories that have reached the same index

	// A position inside a call. Each counts from 1. Zero stands for the last one, and so for all of them.
	Change uint32
	Event  uint32 // of that change
}

// IsInsideCall reports whether the position precedes the end of its call.
func (p Parts) IsInsideCall() bool { return p.Change != 0 || p.Event != 0 }

// One entry can cause several calls. Parts.Call orders them.
const (
	CallTimer        uint32 = 0
	CallFirstSession uint32 = 1              // further session events count up from here
	CallLast         uint32 = math.MaxUint32 // the changes, and also "the whole entry"
)

// Opaque is the underlying type of api.Position.
type Opaque struct{ parts Parts }

// New returns a value that converts to an api.Position.
func New(parts Parts) Opaque { return Opaque{parts} }

// PartsOf returns the content of an api.Position.
func PartsOf[P ~struct{ parts Parts }](p P) Parts { return Opaque(p).parts }

// CheckHistory returns ErrForeignPosition if p is not of the cluster, structure and incarnation of own.
// A zero incarnation in own is not compared.
func CheckHistory(p, own Parts) error {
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
