package subscription

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"io"
	"sync"

	"github.com/copycat-replication/copycat/internal/ability"
	"github.com/copycat-replication/copycat/internal/fault"
)

// One subscriber's snapshot becomes everybody's state, and the log before it is dropped. So a result that may be less
// than the whole state is refused, however long the log grows. A program that only writes returns the same bytes before
// and after all changes, and a program that follows a ready-made structure returns bytes that the structure cannot load.

const declareState = "wrap the provider in copycat.AllowEmpty, or give the state machine a StateSize method"

// maxStubBytes bounds the literal or the empty state that a program returns if it ignores the changes. Only the rule for
// a subscriber without a result at its start needs it, so that a database does not wait for its second snapshot.
const maxStubBytes = 4 << 10

var (
	errUnchanged = fmt.Errorf("%w: it is empty, or the same as before any change was delivered; "+
		"a loop that clears its copy before it calls the SnapshotConsumer must clear it afterwards; "+
		"if the state can really be like that, "+declareState, fault.ErrPartialSnapshot)
	errOnlyResult = fmt.Errorf("%w: it is the only result of a Durable that has resumed, or of a provider that failed at the start, "+
		"and the next one is accepted if it differs; if it is the whole state, "+declareState, fault.ErrPartialSnapshot)
	errOtherKind = fmt.Errorf("%w: the structure is a ready-made one, a TypedMachine or a hashiraft FSM, and the subscriber is of another kind; "+
		"run a program that opens it as its own kind", fault.ErrPartialSnapshot)
)

// stateKind says whose format a snapshot has. Its value is the prefix of such a snapshot.
type stateKind string

const (
	programsOwn stateKind = ""
	hashiraft   stateKind = "\x89CCFSM\n"
	typed       stateKind = ability.TypedHeader
	readyMade   stateKind = "\xC5\x7C" // followed by a kind and a version

	kindBytes = max(len(hashiraft), len(typed))
	// A ready-made kind and its version are small numbers. That makes a program's own bytes less likely to look like them.
	maxReadyMadeKind, maxReadyMadeVersion = 31, 7
)

// kindOf judges the first kindBytes of a snapshot.
func kindOf(head []byte) stateKind {
	for _, kind := range []stateKind{hashiraft, typed} {
		if bytes.HasPrefix(head, []byte(kind)) {
			return kind
		}
	}
	rest, found := bytes.CutPrefix(head, []byte(readyMade))
	if !found || len(rest) < 2 {
		return programsOwn
	}
	if kind, version := rest[0], rest[1]; min(kind, version) == 0 || kind > maxReadyMadeKind || version > maxReadyMadeVersion {
		return programsOwn
	}
	return readyMade
}

// fingerprint stands for the bytes that were written to it. A collision only causes a refusal.
type fingerprint struct {
	size int
	crc  uint32
}

// Write implements io.Writer.
func (f *fingerprint) Write(p []byte) (int, error) {
	f.size, f.crc = f.size+len(p), crc32.Update(f.crc, crc32.IEEETable, p)
	return len(p), nil
}

// firstResult says when a subscriber has returned the result with which the later ones are compared.
type firstResult uint8

const (
	firstAtStart firstResult = iota // before any delivery
	firstAwaited                    // not yet: its provider has failed at the start, or it has resumed
	firstLate                       // for a snapshot
)

// stateEvidence decides whether a subscriber's snapshots hold the whole state. It is safe for concurrent use.
type stateEvidence struct {
	checksKind bool // the state machine stops by itself on a snapshot of another kind

	claim kindClaim

	mu         sync.Mutex
	keepsState bool        // the subscriber has declared or shown that, so any result is its true state
	first      fingerprint // of its first result
	origin     firstResult
	ownKind    stateKind // of that result
	storedKind stateKind // of the structure's base or snapshot
	refusal    error     // of its last result; nil if that was accepted
	refusedAt  uint64    // the number of commits in that result
}

// isTrusted reports whether any result of the subscriber is its true state.
func (e *stateEvidence) isTrusted() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.keepsState
}

// noteInitial takes the provider's result before any delivery.
func (e *stateEvidence) noteInitial(data []byte) {
	var initial fingerprint
	_, _ = initial.Write(data)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.first, e.origin, e.ownKind = initial, firstAtStart, kindOf(data)
}

// noteNoInitial says that there is no result from before any delivery. The first snapshot takes its place.
func (e *stateEvidence) noteNoInitial() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.origin = firstAwaited
}

// noteStored takes the first kindBytes of the structure's base or snapshot.
func (e *stateEvidence) noteStored(head []byte) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.storedKind = kindOf(head)
	e.claim.unmarked.Store(e.storedKind == programsOwn)
}

// checkKind refuses a subscriber whose snapshots the structure's other subscribers could not load.
func (e *stateEvidence) checkKind() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	kind := e.storedKind
	if kind == programsOwn && e.claim.recorded.Load() {
		kind = typed
	}
	if e.checksKind || kind == programsOwn || kind == e.ownKind {
		return nil
	}
	return errOtherKind
}

// refusedResult carries the cause of a refusal through the store, apart from the errors of the disk and the program.
type refusedResult struct{ error }

// judging wraps the function that writes the subscriber's state after so many commits. The wrapper fails with
// a refusedResult if the result is refused.
func (e *stateEvidence) judging(commits uint64, write func(io.Writer) error) func(io.Writer) error {
	if e.isTrusted() {
		return write
	}
	return func(to io.Writer) error {
		var result fingerprint
		if err := write(io.MultiWriter(to, &result)); err != nil {
			return err
		}
		e.mu.Lock()
		defer e.mu.Unlock()
		if e.origin == firstAwaited && result.size <= maxStubBytes {
			e.first, e.origin = result, firstLate
		}
		switch {
		case result.size == 0, result == e.first && e.origin == firstAtStart:
			return refusedResult{errUnchanged}
		case result == e.first:
			return refusedResult{errOnlyResult}
		}
		e.keepsState, e.refusal = commits > 0, nil
		return nil
	}
}

// noteRefusal records a refusal of the state after so many commits, and reports whether it is news.
func (e *stateEvidence) noteRefusal(cause error, commits uint64) (isNews bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	isNews = e.refusal == nil
	e.refusal, e.refusedAt = cause, commits
	return isNews
}

// lastRefusal returns the arguments of noteRefusal, or nil if a later result was accepted.
func (e *stateEvidence) lastRefusal() (commits uint64, _ error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.refusedAt, e.refusal
}

// Refusal says why the subscriber's last snapshot may have been less than the whole state, or returns nil.
func (p Port) Refusal() error {
	_, cause := p.s.evidence.lastRefusal()
	return cause
}
