package structures

import (
	"errors"
	"time"
)

// Lock holds, leaderships, memberships and queue deliveries are leases: they end with their handle's session.
const (
	// DefaultTTL is how long such a session outlives its process, unless WithTTL says otherwise.
	DefaultTTL = 10 * time.Second
	// MaxLeases bounds the leases that one handle holds or has requested. It also bounds the waiters of a
	// lock, the candidates of an election and the members of a group.
	MaxLeases = 1 << 16
)

var (
	// ErrSessionLost means that a lease ended with its session. The handle continues with a new session.
	ErrSessionLost = errors.New("session lost")
	// ErrReleased means that the owner has already ended the lease.
	ErrReleased = errors.New("already released")
	// ErrFull means that the structure or the handle is at its capacity. The call changed nothing.
	ErrFull = errors.New("capacity reached")
)
