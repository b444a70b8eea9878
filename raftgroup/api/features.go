package api

import (
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat/id"
)

// ErrUpgradeRequired means that a feature needs a newer CopyCat on some nodes.
var ErrUpgradeRequired = errors.New("the feature needs a newer version of CopyCat")

// UpgradeError is ErrUpgradeRequired with the members of the structure's group that block the feature.
type UpgradeError struct {
	Structure id.Structure
	// Nodes has the IDs of the nodes that run an older version.
	Nodes []string
	// Unknown has the IDs of the nodes whose version is not known, because they are down.
	Unknown []string
	Name    string // of the structure, if RecordName has given it one
}

// Error names the nodes.
func (e *UpgradeError) Error() string {
	text := fmt.Sprintf("structure %s: %v", withName(e.Structure, e.Name), ErrUpgradeRequired)
	if len(e.Nodes) > 0 {
		text += fmt.Sprintf(": upgrade nodes %v", e.Nodes)
	}
	if len(e.Unknown) > 0 {
		text += fmt.Sprintf(": start or remove nodes %v, whose version is unknown", e.Unknown)
	}
	return text
}

// Unwrap returns ErrUpgradeRequired.
func (e *UpgradeError) Unwrap() error { return ErrUpgradeRequired }
