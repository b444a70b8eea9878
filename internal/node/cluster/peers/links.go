package peers

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// degradedFor is how long a report counts. Reports are repeated every second, but may have to cross the degraded link.
const degradedFor = 15 * time.Second

// Links remembers the peers whose link with this node is degraded, as measured by either end. Only the sender
// sees packet loss, so each end tells the other. The zero value is ready, and safe for concurrent use.
type Links struct {
	mu       sync.Mutex
	reported map[id.Node]time.Time
}

// Report notes that the link with a peer is degraded now.
func (l *Links) Report(peer id.Node) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.reported == nil {
		l.reported = make(map[id.Node]time.Time)
	}
	l.reported[peer] = time.Now()
}

// Degraded returns the peers with a recent report, ordered by ID.
func (l *Links) Degraded() []id.Node {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.reported) == 0 {
		return nil
	}
	maps.DeleteFunc(l.reported, func(_ id.Node, at time.Time) bool { return time.Since(at) >= degradedFor })
	return slices.SortedFunc(maps.Keys(l.reported), id.Node.Compare)
}
