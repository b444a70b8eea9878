package raftgroup

import (
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/snapshot"
)

type (
	// Options are replicated with the group: every replica decides by the same ones. See [api.Options].
	Options = api.Options
	// OptionsChange sets some options and keeps the others. See [api.OptionsChange].
	OptionsChange = api.OptionsChange
	// Option names a field of Options in an OptionsChange. See [api.Option].
	Option = api.Option
	// SnapshotRef is the identity of a snapshot. See [snapshot.Ref].
	SnapshotRef = snapshot.Ref
)

// The options that can be changed.
const (
	OptionVoters                = api.OptionVoters
	OptionDataCenters           = api.OptionDataCenters
	OptionMaxSessions           = api.OptionMaxSessions
	OptionSnapshotEntries       = api.OptionSnapshotEntries
	OptionSnapshotBytes         = api.OptionSnapshotBytes
	OptionLearnersPerDataCenter = api.OptionLearnersPerDataCenter
	OptionPinnedDataCenters     = api.OptionPinnedDataCenters
	OptionPreferredDataCenter   = api.OptionPreferredDataCenter
	OptionReadDelay             = api.OptionReadDelay
	OptionVoterDataCenters      = api.OptionVoterDataCenters
)

// Errors of what the log says.
var (
	// ErrInvalidOptions says that options contradict one another, or are out of bounds.
	ErrInvalidOptions = api.ErrInvalidOptions
	// ErrMalformedEntry says that an entry is not what its header claims.
	ErrMalformedEntry = grouplog.ErrMalformedEntry
	// ErrNewerFormat says that a record was written by a newer version of
	// CopyCat than this one can read.
	ErrNewerFormat = grouplog.ErrNewerFormat
)

// DecodeOptions reads options as they were encoded; of nil, the zero ones.
func DecodeOptions(m *grouppb.Options) Options { return grouplog.DecodeOptions(m) }
