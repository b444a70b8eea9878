package kv

import (
	"errors"
	"fmt"
)

var (
	// ErrNotFound means that the key does not exist.
	ErrNotFound = errors.New("key not found")
	// ErrConflict means that a key did not have the required revision. Nothing was changed. See [ConflictError].
	ErrConflict = errors.New("revision conflict")
	// ErrCompacted means that a watch or [Map.ViewAt] needs events that are no longer retained, or a
	// revision that a restore, a recovery or a deletion has lost. See [CompactedError].
	ErrCompacted = errors.New("revision is compacted")
	// ErrFenced means that the map has seen a higher fencing token. Nothing was changed. See [FencedError].
	ErrFenced = errors.New("fencing token is outdated")
	// ErrLeaseNotFound means that the lease has expired, was revoked or never existed. Nothing was changed.
	ErrLeaseNotFound = errors.New("lease not found")
	// ErrLeaseUnconfirmed means that [Lease.KeepAlive] could not renew the lease in time. It may have expired.
	ErrLeaseUnconfirmed = errors.New("lease was not renewed in time")
)

// ConflictError names the first key that did not have the required revision. It matches [ErrConflict].
type ConflictError struct {
	Key      string
	Revision uint64 // the key's when the write was refused; 0 if it did not exist
}

// Error names the key and its revision.
func (e *ConflictError) Error() string {
	if e.Revision == 0 {
		return fmt.Sprintf("%v: key %q does not exist", ErrConflict, e.Key)
	}
	return fmt.Sprintf("%v: key %q has revision %d", ErrConflict, e.Key, e.Revision)
}

// Unwrap returns [ErrConflict].
func (e *ConflictError) Unwrap() error { return ErrConflict }

// FencedError names the fence that refused a write. It matches [ErrFenced].
type FencedError struct {
	Name    string
	Highest uint64 // the token that the map has seen
}

// Error names the fence and its token.
func (e *FencedError) Error() string {
	return fmt.Sprintf("%v: fence %q is at %d", ErrFenced, e.Name, e.Highest)
}

// Unwrap returns [ErrFenced].
func (e *FencedError) Unwrap() error { return ErrFenced }

// CompactedError ends a watch that starts or falls behind the retained history, and refuses such a view.
// It matches [ErrCompacted].
type CompactedError struct {
	Revision uint64 // the next revision that the watch needs, or the view's
	Oldest   uint64 // the oldest revision after it that the same call accepts
}

// Error names both revisions, and the call that prevents the error.
func (e *CompactedError) Error() string {
	return fmt.Sprintf("%v: need %d, the oldest is %d; SetHistory sets how much history the map retains", ErrCompacted, e.Revision, e.Oldest)
}

// Unwrap returns [ErrCompacted].
func (e *CompactedError) Unwrap() error { return ErrCompacted }
