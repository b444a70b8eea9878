package raftgroup

import (
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// Succession describes the history that a group replaces. See [api.Succession].
type Succession = api.Succession

// DecodeSuccession reverses Succession.Encode.
func DecodeSuccession(m *grouppb.Succession) *Succession { return api.DecodeSuccession(m) }

// Leases describes the sessions of a history that has ended. See [api.Leases].
type Leases = api.Leases

// DecodeLeases reverses Leases.Encode.
func DecodeLeases(m *grouppb.Leases) *Leases { return api.DecodeLeases(m) }
