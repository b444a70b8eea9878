package copycatbolt

import (
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat"
)

// dispatcher applies every kind of change.
type dispatcher struct {
	program applyFunc // nil without an Apply function
	version uint64    // of the program
	queue   *claimQueue
}

var errNoApply = fmt.Errorf("%w: it is for an Apply function, so use Open instead of OpenDatabase", ErrUnknownChange)

// errStaleReads rejects an update that must run again.
var errStaleReads = errors.New("the update has read data that has changed")

// apply is an applyFunc.
func (d *dispatcher) apply(o *overlay, data []byte, c copycat.Commit) (*outcome, error) {
	content, isEnvelope := openEnvelope(data, c.Session)
	if !isEnvelope {
		return d.applyOwn(o, 0, data, c)
	}
	switch content.kind() {
	case kindChange:
		if version := content.number(); content.err == nil {
			return d.applyOwn(o, version, content.rest, c)
		}
	case kindClaim:
		if claim := content.claim(); content.err == nil {
			return &outcome{afterCommit: d.noting(claim, c.Session)}, nil
		}
	case kindUpdate:
		if claim, sum, writes := content.claim(), content.sum(), content.writes(); content.err == nil {
			if claim.reads.sum(o) != sum || performAll(o, writes) != nil {
				return &outcome{rejection: errStaleReads, afterCommit: d.noting(claim, c.Session)}, nil
			}
			return &outcome{afterCommit: d.notingCommit(claim, c.Session)}, nil
		}
	}
	return nil, content.err
}

// applyOwn applies a change of the program, which a process of the given version has proposed.
func (d *dispatcher) applyOwn(o *overlay, version uint64, data []byte, c copycat.Commit) (*outcome, error) {
	if err := checkVersion(version, o.version()); err != nil {
		return &outcome{rejection: fmt.Errorf("%w: %w", ErrRejected, err)}, nil
	}
	if err := checkVersion(d.version, o.version()); err != nil { // its Apply function would write the data of its own version
		return nil, fmt.Errorf("%w: %w", ErrUnknownChange, err)
	}
	if d.program == nil {
		return nil, errNoApply
	}
	return d.program(o, data, c)
}

// noting returns a call that tells the queue of a claim. It must follow the commit, because it wakes updates that read the file.
func (d *dispatcher) noting(c claim, session copycat.SessionID) []func() {
	return []func(){func() { d.queue.note(c, session) }}
}

// notingCommit is noting for the claim of an update that has taken effect.
func (d *dispatcher) notingCommit(c claim, session copycat.SessionID) []func() {
	return []func(){func() { d.queue.noteCommit(c, session) }}
}

// performAll fails if a key that an update has written without reading it has become a bucket.
func performAll(o *overlay, writes []bucketWrite) error {
	n := o.root
	for _, w := range writes {
		if n.path != w.bucket || n.isDeleted() {
			n = o.find(w.bucket)
		}
		if n == nil {
			return errStaleReads
		}
		if err := n.perform(w.write); err != nil {
			return err
		}
	}
	return nil
}
