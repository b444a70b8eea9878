package nodestatus

import "time"

// Condition is a lasting fault of a node, with its cause and remedy.
type Condition struct {
	Kind      string    `json:"kind"`
	Severity  string    `json:"severity"`            // "critical" or "warning"
	Structure string    `json:"structure,omitempty"` // absent: it is about the node
	Peer      string    `json:"peer,omitempty"`
	Cause     string    `json:"cause"`
	Remedy    string    `json:"remedy"`
	Since     time.Time `json:"since"`
}

// Text returns the text of an error, or nothing for nil.
func Text(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}
