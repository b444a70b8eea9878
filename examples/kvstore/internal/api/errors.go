package api

import (
	"errors"
	"net/http"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/sharded"
)

// The outcomes of a write that ends with 503.
const (
	NotApplied = "not_applied"
	Unknown    = "unknown"
)

// Error is the body of a failed request.
type Error struct {
	Status  int    `json:"status"`
	Message string `json:"error"`
	Outcome string `json:"outcome,omitempty"`
}

func (e *Error) Error() string { return e.Message }

func refuse(status int, message string) *Error { return &Error{Status: status, Message: message} }

func invalid(message string) *Error { return refuse(http.StatusBadRequest, message) }

var statuses = []struct {
	err    error
	status int
}{
	{sharded.ErrNotFound, http.StatusNotFound},
	{sharded.ErrConflict, http.StatusPreconditionFailed},
	{sharded.ErrCompacted, http.StatusGone},
	{sharded.ErrIdempotencyKeyReused, http.StatusUnprocessableEntity},
	{sharded.ErrCrossShard, http.StatusBadRequest},
	{sharded.ErrBadCursor, http.StatusBadRequest},
	{sharded.ErrInconsistent, http.StatusInternalServerError},
	{structures.ErrInvalid, http.StatusBadRequest},
	{structures.ErrTooLarge, http.StatusRequestEntityTooLarge},
	{copycat.ErrNoOtherNode, http.StatusConflict},
}

// errorOf chooses the response to an error.
func errorOf(err error) *Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return &Error{e.Status, err.Error(), e.Outcome}
	}
	if errors.Is(err, structures.ErrOutcomeUnknown) {
		return &Error{http.StatusServiceUnavailable, "the write may have happened; a retry with the same Idempotency-Key applies once: " + err.Error(), Unknown}
	}
	for _, s := range statuses {
		if errors.Is(err, s.err) {
			return refuse(s.status, err.Error())
		}
	}
	return &Error{http.StatusServiceUnavailable, err.Error(), NotApplied}
}
