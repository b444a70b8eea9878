package names

import (
	"iter"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// newcomers schedules the reads of the labels of structures that are new on this node.
type newcomers struct {
	seen    map[id.Group]bool
	rereads map[id.Structure]reread
}

type reread struct {
	at    time.Time
	pause time.Duration // after that
}

func (n *newcomers) add(s id.Structure, now time.Time) { n.rereads[s] = reread{now, minPause} }

// due notes the new replicas, and returns the structures whose labels are to be read now.
func (n *newcomers) due(replicas iter.Seq[*api.GroupStatus], now time.Time) (structures []id.Structure) {
	for g := range replicas {
		if !n.seen[g.Group] && g.Group.Structure != catalog.ID {
			n.seen[g.Group] = true
			n.add(g.Group.Structure, now)
		}
	}
	for s, next := range n.rereads {
		if now.Before(next.at) {
			continue
		}
		structures, n.rereads[s] = append(structures, s), reread{now.Add(next.pause), 2 * next.pause}
		if next.pause > maxPause {
			delete(n.rereads, s)
		}
	}
	return structures
}

// prune forgets the replicas that are gone.
func (n *newcomers) prune(replicas iter.Seq[*api.GroupStatus]) {
	before := n.seen
	n.seen = make(map[id.Group]bool, len(before))
	for g := range replicas {
		n.seen[g.Group] = before[g.Group]
	}
}
