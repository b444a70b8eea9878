package grouplog

import (
	"slices"
	"time"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// ReadDelay is the read delay that is in force. Only an entry sets it: releases below level 2 have dropped Options.ReadDelay
// from a genesis, so replicas may disagree on that until then. It is replaced, never changed.
type ReadDelay struct {
	Delay time.Duration
	// Deleting says that the structure's deletion has committed. It takes effect in a second entry, once
	// no cached ReadIndex result is valid any more. Delay is zero meanwhile.
	Deleting bool
}

// NeedsReadDelay reports whether the delay of the group's genesis has yet to be put in force.
func (s *State) NeedsReadDelay() bool {
	return s.Options.ReadDelay > 0 && s.ReadDelay == nil && !s.Deleted
}

// InitialReadDelay returns the record that does so. It is void if another record has set a delay first.
func (s *State) InitialReadDelay() *grouppb.OptionsChange {
	change := api.OptionsChange{Options: Options{ReadDelay: s.Options.ReadDelay}, Fields: []api.Option{api.OptionReadDelay}}
	m := change.Encode([16]byte{})
	m.Initial = true
	return m
}

// IsDeleting reports whether a deletion waits for the read delay.
func (s *State) IsDeleting() bool { return s.ReadDelay != nil && s.ReadDelay.Deleting && !s.Deleted }

// SetsReadDelay reports whether a change of options includes the read delay.
func SetsReadDelay(c api.OptionsChange) bool { return slices.Contains(c.Fields, api.OptionReadDelay) }

func (s *State) maySetReadDelay(initial bool) bool {
	return !s.IsDeleting() && (!initial || s.ReadDelay == nil)
}

func (d *ReadDelay) encode() *grouppb.ReadDelay {
	if d == nil {
		return nil
	}
	return &grouppb.ReadDelay{Delay: int64(d.Delay), Deleting: d.Deleting}
}

func decodeReadDelay(m *grouppb.ReadDelay) *ReadDelay {
	if m == nil {
		return nil
	}
	return &ReadDelay{Delay: time.Duration(m.Delay), Deleting: m.Deleting}
}
