package placement

import (
	"cmp"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/majority"
)

const (
	// together is the longest gap between two arrivals of the same rollout.
	together = 500 * time.Millisecond
	// gapFactor shortens probation in a young cluster, where no node has proved itself yet: a node
	// that arrived two seconds after an established one is its equal a minute later.
	gapFactor = 30
)

// Arrival says when a node that may vote was first started.
type Arrival struct {
	Node  id.Node
	At    time.Time
	Alive bool
}

// Newcomers returns the nodes that may be short-lived; see Node.Newcomer. All others are established:
//
//   - nodes older than probation;
//   - the three oldest nodes, until two are older than probation;
//   - live nodes that arrived within half a second after an established one, or whose age is 30 times that gap.
func Newcomers(arrivals []Arrival, now time.Time, probation time.Duration) map[id.Node]bool {
	arrivals = slices.SortedFunc(slices.Values(arrivals), func(a, b Arrival) int {
		return cmp.Or(a.At.Compare(b.At), a.Node.Compare(b.Node))
	})
	newcomers := make(map[id.Node]bool)
	var latest time.Time // arrival of an established node
	proven := 0
	for i, a := range arrivals {
		switch age, gap := now.Sub(a.At), a.At.Sub(latest); {
		case age >= probation:
			proven++
		case i < DefaultVoters && proven < majority.Of(DefaultVoters):
		case a.Alive && (gap <= together || age/gapFactor >= gap):
		default:
			newcomers[a.Node] = true
			continue
		}
		latest = a.At
	}
	return newcomers
}
