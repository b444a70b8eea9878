package datadir

// Upgrade is a node's record of its cluster's upgrade. Package upgrade has the rules.
type Upgrade struct {
	// Level is the feature level of the build that wrote the record. It is zero if there is no record, or only a restore's Final.
	Level uint32 `json:"level"`
	// Final is the feature level up to which structures may be raised automatically, and Cause why it has that value.
	Final uint32 `json:"final"`
	Cause uint8  `json:"cause,omitempty"`
	// Hold counts the operator's holds and their ends, so it is odd during a hold.
	Hold uint32 `json:"hold,omitempty"`
	// Since is when the last older node was found to be gone, in Unix seconds. Waiting says that it is to be set again.
	Since   uint32 `json:"since,omitempty"`
	Waiting bool   `json:"waiting,omitempty"`
}
