package copycat

import (
	"fmt"
	"time"
)

// ConditionKind names a class of fault. Its value is stable: it is a metric label and a JSON field.
type ConditionKind string

// Severity says whether a condition makes the node unhealthy.
type Severity string

// The severities of a Condition.
const (
	// SeverityWarning needs an operator's attention, but WaitHealthy does not wait for it.
	SeverityWarning Severity = "warning"
	// SeverityCritical threatens data or availability. WaitHealthy waits until it clears.
	SeverityCritical Severity = "critical"
)

// Condition is a lasting fault of a node, with its cause and remedy. The same conditions appear
// in Status, WaitHealthy, the copycat command, the metrics and the log. A condition clears when
// its cause is gone.
type Condition struct {
	Kind     ConditionKind
	Severity Severity
	// Structure is the data structure concerned, or zero if the condition is about the node.
	Structure ID
	// Peer is the NodeID or address of the other node concerned, if there is one.
	Peer string
	// Cause says what is wrong. It is never nil, and errors.Is finds this package's errors in it.
	Cause error
	// Remedy says what an operator can do.
	Remedy string
	// Since is when this process first saw the condition.
	Since time.Time
}

// String returns the kind, cause and remedy on one line.
func (c Condition) String() string {
	return fmt.Sprintf("%s: %v (%s)", c.Kind, c.Cause, c.Remedy)
}
