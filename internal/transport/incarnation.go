package transport

import (
	"errors"
	"sync/atomic"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/sys/iolock"
)

// maxIncarnation bounds what a peer can make this node raise its incarnation to, so that
// a damaged value cannot exhaust the counter.
const maxIncarnation = 1 << 48

// incarnation is this process's own incarnation.
type incarnation struct {
	raising iolock.Mutex  // held over Config.RaiseIncarnation
	value   atomic.Uint64 // changes under raising
}

func (i *incarnation) get() uint64 { return i.value.Load() }

// takeAnswer acts on a node's answer to this process's hello: nil, or a refusal.
func (t *Transport) takeAnswer(node id.Node, err error) {
	var refusal *processError
	switch {
	case err == nil:
		t.conflicts.admittedBy(node)
	case !errors.As(err, &refusal):
		t.conflicts.noteHandshake(node, err, asDialer)
	case refusal.duplicate:
		t.conflicts.note(DuplicateSelf, node, err)
	default:
		t.raise(refusal.claimed, refusal.seen)
	}
}

// raise moves this node's incarnation from claimed to beyond seen.
func (t *Transport) raise(claimed, seen uint64) {
	own := &t.incarnation
	own.raising.Lock()
	defer own.raising.Unlock()
	if t.cfg.RaiseIncarnation == nil || own.get() != claimed {
		return
	}
	if highest := max(claimed, seen); highest < maxIncarnation && t.cfg.RaiseIncarnation(highest+1) {
		own.value.Store(highest + 1)
	}
}
