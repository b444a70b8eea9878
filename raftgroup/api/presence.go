package api

// Presence says whether a node can keep a vote, while some node shuts down.
type Presence int

// Of the voters that do not stay, the one with the highest Presence loses its vote first.
const (
	// Unanswered is the presence of a node that may still answer.
	Unanswered Presence = iota
	// Stays is the presence of a node that runs, as far as anybody knows.
	Stays
	// Stops is the presence of a node whose shutdown has begun. It still votes and campaigns.
	Stops
	// Down is the presence of a node that does not answer.
	Down
)
