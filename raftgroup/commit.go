package raftgroup

import "github.com/copycat-replication/copycat/raftgroup/api"

// Position identifies one call to a state machine. See [api.Position] and copycat.Position.
type Position = api.Position

// ErrMalformedPosition means that bytes or text are not an encoded Position.
var ErrMalformedPosition = api.ErrMalformedPosition

// Commit is the context of one call to a state machine. See [api.Commit] and copycat.Commit.
type Commit = api.Commit

// Epoch follows a restore, a recovery or a re-creation. See [api.Epoch].
type Epoch = api.Epoch

// SessionID identifies a session within its structure. See [api.SessionID].
type SessionID = api.SessionID

// SessionChange says what happened to a session. See [api.SessionChange].
type SessionChange = api.SessionChange

// The changes of a session.
const (
	SessionOpened  = api.SessionOpened
	SessionClosed  = api.SessionClosed
	SessionExpired = api.SessionExpired
)
