package raftgroup

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
)

const (
	// conflictMemory is how long a conflict is listed after the last evidence of it.
	conflictMemory = 10 * time.Minute
	// maxConflicts bounds the list. The oldest entry makes room.
	maxConflicts = 1024
)

// Conflict says that a replica here and one on another node have contradicted each other.
type Conflict struct {
	Group id.Group
	Peer  id.Node
	// Err wraps ErrHistoryConflict.
	Err error
	// Disputed says that no leader has ruled yet which replica is right. The one here serves no reads.
	Disputed bool

	at time.Time // of the last evidence
}

// conflictList holds a host's recent conflicts, oldest first.
type conflictList struct {
	mu  sync.Mutex
	all []Conflict
}

// Conflicts lists the conflicts of the last ten minutes. Those of a replica that was quarantined
// here are left out: Quarantined lists it.
func (h *Host) Conflicts() []Conflict {
	l, now := &h.conflicts, h.cfg.Clock.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = slices.DeleteFunc(l.all, func(c Conflict) bool { return now.Sub(c.at) >= conflictMemory })
	out := slices.Clone(l.all)
	for i := range out {
		out[i].Disputed = out[i].Disputed && now.Sub(out[i].at) < disputeTime
	}
	return out
}

// note lists a conflict, and reports whether it is new.
func (l *conflictList) note(c Conflict) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.IndexFunc(l.all, func(o Conflict) bool { return o.Group == c.Group && o.Peer == c.Peer }); i >= 0 {
		expired := c.at.Sub(l.all[i].at) >= conflictMemory
		l.all[i] = c
		return expired
	}
	l.all = append(slices.Delete(l.all, 0, max(len(l.all)+1-maxConflicts, 0)), c)
	return true
}

// settle notes that the replica here agrees with its group.
func (l *conflictList) settle(group id.Group) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range l.all {
		l.all[i].Disputed = l.all[i].Disputed && l.all[i].Group != group
	}
}

func (l *conflictList) forget(group id.Group) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = slices.DeleteFunc(l.all, func(c Conflict) bool { return c.Group == group })
}

// reportConflict shows a conflict in Conflicts, the replica's status and the log. lost says that one
// of the two replicas lacks entries that it acknowledged.
func (g *Group) reportConflict(peer id.Node, index uint64, lost, disputed bool) {
	err := fmt.Errorf("group %s: %w: the logs here and on node %s differ at or before entry %d", g.key, ErrHistoryConflict, peer, index)
	if lost {
		err = fmt.Errorf("group %s: %w: the replicas here and on node %s disagree on whether entry %d was stored", g.key, ErrHistoryConflict, peer, index)
	}
	if g.host.conflicts.note(Conflict{Group: g.key, Peer: peer, Err: err, Disputed: disputed, at: g.now}) {
		g.host.warnPeer(g.log, peer, "replicas contradict each other: a disk has lost synced writes or was restored from an image", "error", err)
		g.noteError(err)
	}
}

// explainConflict adds a disputed conflict to the error of a read that gave up.
func (h *Host) explainConflict(s id.Structure, err error) error {
	for _, c := range h.Conflicts() {
		if c.Group.Structure == s && c.Disputed {
			return fmt.Errorf("%w: %w", err, c.Err)
		}
	}
	return err
}
