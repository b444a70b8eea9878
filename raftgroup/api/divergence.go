package api

import (
	"errors"
	"fmt"
	"strings"

	"github.com/copycat-replication/copycat/id"
)

// Digester is an optional interface of a StateMachine. See copycat.Digester.
type Digester interface {
	StateDigest() []byte
}

// ErrDiverged means that copies of a structure had different digests at the same log position.
var ErrDiverged = errors.New("copies of the state have diverged")

// DivergenceError names the nodes whose copies disagree. It wraps ErrDiverged. The lists hold
// sorted node IDs, and a node with several subscriptions can be in more than one.
type DivergenceError struct {
	Structure id.Structure
	Index     uint64   // the newest log index at which they disagreed
	Outvoted  []string // these copies differ from most others
	Tied      []string // these differ from each other, and no digest had the most votes
	Agreeing  []string // the other copies that were compared
	Own       bool     // the subscription that gets this error is outvoted or tied
	// SnapshotDisputed means that the adopted snapshot came from one of the copies that disagree.
	SnapshotDisputed bool
	// Replayed means that this copy has replayed the log to another state than the log's digest describes. The lists are empty.
	Replayed bool
	Name     string // of the structure, if RecordName has given it one
}

// Error lists the nodes.
func (e *DivergenceError) Error() string {
	text := fmt.Sprintf("structure %s: %v at entry %d", withName(e.Structure, e.Name), ErrDiverged, e.Index)
	list := func(title string, nodes []string) {
		if len(nodes) > 0 {
			text += "; " + title + ": " + strings.Join(nodes, ", ")
		}
	}
	list("outvoted", e.Outvoted)
	list("tied", e.Tied)
	list("agreeing", e.Agreeing)
	if e.Replayed {
		text += "; this program has reached another state there than the one that was acknowledged"
	}
	if e.SnapshotDisputed {
		text += "; the adopted snapshot is disputed"
	}
	return text
}

// Unwrap returns ErrDiverged.
func (e *DivergenceError) Unwrap() error { return ErrDiverged }
