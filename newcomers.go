package copycat

import (
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/placement"
)

// A node is a newcomer for at most probationFactor times ReplaceAfter, and never beyond maxProbation.
const (
	probationFactor = 5
	maxProbation    = 30 * time.Minute
)

// newcomers returns those of the known nodes that may be short-lived. A node's age is that of its
// ID, which survives restarts and which nodes of every release have.
func (n *node) newcomers(known []gossip.Node) map[id.Node]bool {
	arrivals := make([]placement.Arrival, 0, len(known))
	for _, o := range known {
		if o.NonVoting || o.Left {
			continue
		}
		at := ulid.Time(ulid.ULID(o.ID).Time())
		if o.Since.Before(at) { // its clock was ahead
			at = o.Since
		}
		arrivals = append(arrivals, placement.Arrival{Node: o.ID, At: at, Alive: o.Alive})
	}
	return placement.Newcomers(arrivals, time.Now(), probationFactor*min(n.cfg.ReplaceAfter, maxProbation/probationFactor))
}
