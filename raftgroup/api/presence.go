package api

// Presence says whether a node can keep a vote, while some node shuts down.
type Presence int

// From a node that can keep a vote to the one that loses it first.
const (
	// Stays is the presence of a node that runs, as far as anybody knows.
	Stays Presence = iota
	// Stops is the presence of a node whose shutdown has begun. It still votes and campaigns.
	Stops
	// Down is the presence of a node that does not answer.
	Down
)
