package lifecycle

import (
	"sync"

	"github.com/copycat-replication/copycat/id"
)

// maxOpened bounds the structures whose incarnation a node remembers. It is as many as a node can hold.
const maxOpened = 1 << 17

// opened remembers, for each structure, the incarnation to which this process's writes went last. It outlasts the
// subscription, so that nobody takes a later incarnation for proof that those writes have survived.
type opened struct {
	mu   sync.Mutex
	last map[id.Structure]id.Incarnation
}

// NoteOpened records the incarnation that Opened returns. A subscription calls it, unless it has its own Attached hook.
func (l *Service) NoteOpened(g id.Group) {
	o := &l.opened
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.last == nil {
		o.last = make(map[id.Structure]id.Incarnation)
	}
	if _, known := o.last[g.Structure]; !known && len(o.last) >= maxOpened {
		for other := range o.last { // most of them are deleted by now
			delete(o.last, other)
			break
		}
	}
	o.last[g.Structure] = g.Incarnation
}

// Opened returns the incarnation of a structure that this process has last subscribed to, or zero.
func (l *Service) Opened(s id.Structure) id.Incarnation {
	l.opened.mu.Lock()
	defer l.opened.mu.Unlock()
	return l.opened.last[s]
}
