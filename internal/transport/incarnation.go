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
	raising iolock.Mutex // held over Config.RaiseIncarnation; guards step
	step    uint64       // the last raise that had to be guessed

	value atomic.Uint64 // changes under raising
}

func (i *incarnation) get() uint64 { return i.value.Load() }

// takeAnswer acts on a node's answer to this process's hello: nil, or a refusal.
func (t *Transport) takeAnswer(node id.Node, err error) {
	var refusal *processError
	switch {
	case err == nil:
		t.conflicts.admittedBy(node)
	case !errors.As(err, &refusal):
		t.conflicts.noteHandshake(node, err)
	case refusal.duplicate:
		t.conflicts.note(DuplicateSelf, node, err)
	default:
		t.raise(refusal.claimed, refusal.seen)
	}
}

// raise moves this node's incarnation from claimed to beyond seen. A version 1.1 peer does
// not say what it has seen; then the step doubles with each refusal.
func (t *Transport) raise(claimed, seen uint64) {
	own := &t.incarnation
	own.raising.Lock()
	defer own.raising.Unlock()
	if t.cfg.RaiseIncarnation == nil || own.get() != claimed {
		return
	}
	to, step := max(claimed, seen)+1, own.step
	if seen == 0 {
		step = max(1, 2*step)
		to = claimed + step
	}
	if seen >= maxIncarnation || to > maxIncarnation || !t.cfg.RaiseIncarnation(to, seen != 0) {
		return
	}
	own.step = step
	own.value.Store(to)
}
