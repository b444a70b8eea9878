package copycat

import "slices"

// conditions collects the node's current conditions. Each source is a function of the current
// state that neither blocks nor logs, and leaves Condition.Since zero. Kind, Structure and Peer
// together identify a condition.
func (n *node) conditions() []Condition {
	return slices.Concat(
		n.storageConditions(),
	)
}
