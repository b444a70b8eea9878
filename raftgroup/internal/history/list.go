package history

import (
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const (
	// conflictMemory is how long a conflict is listed after the last evidence of it.
	conflictMemory = 10 * time.Minute
	// maxConflicts bounds the list. The oldest entry makes room.
	maxConflicts = 1024
)

// notedConflict is a conflict with the time of its last evidence.
type notedConflict struct {
	api.Conflict
	at time.Time
}

// ConflictList holds a host's recent conflicts, oldest first.
type ConflictList struct {
	mu  sync.Mutex
	all []notedConflict
}

// List returns the conflicts that have not expired.
func (l *ConflictList) List(now time.Time) []api.Conflict {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = slices.DeleteFunc(l.all, func(c notedConflict) bool { return now.Sub(c.at) >= conflictMemory })
	var out []api.Conflict
	for _, c := range l.all {
		c.Disputed = c.Disputed && now.Sub(c.at) < disputeTime
		out = append(out, c.Conflict)
	}
	return out
}

// Note lists a conflict, and reports whether it is new.
func (l *ConflictList) Note(conflict api.Conflict, now time.Time) bool {
	c := notedConflict{conflict, now}
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.IndexFunc(l.all, func(o notedConflict) bool { return o.Group == c.Group && o.Peer == c.Peer }); i >= 0 {
		expired := c.at.Sub(l.all[i].at) >= conflictMemory
		l.all[i] = c
		return expired
	}
	l.all = append(slices.Delete(l.all, 0, max(len(l.all)+1-maxConflicts, 0)), c)
	return true
}

// Settle notes that the replica here agrees with its group.
func (l *ConflictList) Settle(group id.Group) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range l.all {
		l.all[i].Disputed = l.all[i].Disputed && l.all[i].Group != group
	}
}

// Forget drops the conflicts of a group.
func (l *ConflictList) Forget(group id.Group) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = slices.DeleteFunc(l.all, func(c notedConflict) bool { return c.Group == group })
}
