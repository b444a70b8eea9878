package raftgroup

import (
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// Errors of what the log says.
var (
	// ErrMalformedEntry says that an entry is not what its header claims.
	ErrMalformedEntry = grouplog.ErrMalformedEntry
	// ErrNewerFormat says that a record was written by a newer version of
	// CopyCat than this one can read.
	ErrNewerFormat = grouplog.ErrNewerFormat
)
