package health

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/fault/ending"
	"github.com/copycat-replication/copycat/internal/observe/condition"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const (
	// frozenGrace is how long a program may go on reading its old copy while it subscribes again.
	frozenGrace = 10 * time.Second
	// frozenMemory is how long the condition outlasts the last read.
	frozenMemory = time.Minute
)

// FrozenReads records reads of state machines whose history is no longer their structure's. It is safe for concurrent use.
type FrozenReads struct {
	mu   sync.Mutex
	last map[id.Structure]frozenRead
}

type frozenRead struct {
	at     time.Time
	ending *ending.Ending
}

// Note records a successful read through a subscription that has ended in that way.
func (r *FrozenReads) Note(e *ending.Ending, now time.Time) {
	if now.Sub(e.At) < frozenGrace {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.last == nil {
		r.last = make(map[id.Structure]frozenRead)
	}
	r.last[e.Group.Structure] = frozenRead{at: now, ending: e}
}

// Recent returns why the subscriptions ended that were read in the last minute. It leaves out a deleted
// structure unless a node holds a later incarnation, because until then the old state is the newest there is.
func (r *FrozenReads) Recent(now time.Time, held func(id.Structure) map[id.Node]id.Incarnation) map[id.Structure]error {
	r.mu.Lock()
	defer r.mu.Unlock()
	causes := make(map[id.Structure]error)
	for s, read := range r.last {
		if now.Sub(read.at) >= frozenMemory {
			delete(r.last, s)
			continue
		}
		e := read.ending
		if !errors.Is(e.Cause, api.ErrDeleted) || hasLater(held(s), e.Group.Incarnation) {
			causes[s] = e.Cause
		}
	}
	return causes
}

func hasLater(held map[id.Node]id.Incarnation, than id.Incarnation) bool {
	for _, incarnation := range held {
		if incarnation.Birth > than.Birth {
			return true
		}
	}
	return false
}

func (f *Facts) frozenConditions() (found []Condition) {
	for s, cause := range f.FrozenReads {
		found = append(found, Condition{
			Kind: condition.FrozenReads, Severity: condition.Critical, Structure: s,
			Cause:  fmt.Errorf("the program still reads a state that the structure has replaced: %w", cause),
			Remedy: "restart the program; to prevent this, subscribe through copycat.KeepOpen, and call Get before each use",
		})
	}
	return found
}
