package kv

import (
	"errors"
	"fmt"
)

var (
	// ErrNotFound means that the key does not exist.
	ErrNotFound = errors.New("key not found")
	// ErrConflict means that a key did not have the required revision. Nothing was changed.
	ErrConflict = errors.New("revision conflict")
	// ErrCompacted means that a watch needs events that are no longer retained, or has seen
	// events that a restore, a recovery or a deletion has lost. See [CompactedError].
	ErrCompacted = errors.New("revision is compacted")
)

// CompactedError ends a watch that starts or falls behind the retained history. It matches [ErrCompacted].
type CompactedError struct {
	Revision uint64 // the next revision that the watch needs
	Oldest   uint64 // the oldest retained revision after it
}

// Error names both revisions.
func (e *CompactedError) Error() string {
	return fmt.Sprintf("%v: need %d, the oldest is %d", ErrCompacted, e.Revision, e.Oldest)
}

// Unwrap returns [ErrCompacted].
func (e *CompactedError) Unwrap() error { return ErrCompacted }
