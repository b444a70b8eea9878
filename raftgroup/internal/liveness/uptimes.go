package liveness

import (
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// uptimes has an entry for each live node that may take a voter.
type uptimes map[id.Node]uptime

type uptime struct {
	incarnation uint64
	since       time.Time
}

// next returns the uptimes after a look at the live nodes. A restart counts as an interruption, even if gossip never
// reported the node as down.
func (u uptimes) next(nodes []api.Node, now time.Time) uptimes {
	next := make(uptimes, len(nodes))
	for _, n := range nodes {
		if n.NonVoting || n.Leaving {
			continue
		}
		up, known := u[n.ID]
		if !known || up.incarnation != n.Incarnation {
			up = uptime{incarnation: n.Incarnation, since: now}
		}
		next[n.ID] = up
	}
	return next
}

// Uptime returns how long a node has been alive and able to take a voter, without interruption. It counts only what
// this process has seen, so all uptimes are zero after a restart.
func (w *Watch[T]) Uptime(node id.Node, now time.Time) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if up, known := w.uptimes[node]; known {
		return now.Sub(up.since)
	}
	return 0
}
