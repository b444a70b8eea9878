package grouplog

import (
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/snapshot"
)

// SnapshotRef is the identity of a snapshot.
type SnapshotRef = snapshot.Ref

// Options are replicated with the group.
type Options = api.Options

const lastOption = api.OptionVoterDataCenters

// DecodeOptions reads options as they were encoded; of nil, the zero ones.
func DecodeOptions(m *grouppb.Options) Options {
	if m == nil {
		return Options{}
	}
	return Options{
		Voters: m.Voters, DataCenters: m.DataCenters, MaxSessions: m.MaxSessions,
		SnapshotEntries: m.SnapshotEntries, SnapshotBytes: m.SnapshotBytes,
		LearnersPerDataCenter: m.LearnersPerDataCenter, PinnedDataCenters: m.PinnedDataCenters, PreferredDataCenter: m.PreferredDataCenter,
		ReadDelay: time.Duration(m.ReadDelay), VoterDataCenters: m.VoterDataCenters,
	}
}

func decodeOptions(m *grouppb.Options) Options { return DecodeOptions(m).WithDefaults() }

// DecodeChange refuses a field that this binary does not know: a newer one
// would decide otherwise.
func DecodeChange(m *grouppb.OptionsChange) (api.OptionsChange, error) {
	if m == nil || m.Options == nil {
		return api.OptionsChange{}, fmt.Errorf("%w: a change of options without any", ErrMalformedEntry)
	}
	c := api.OptionsChange{Options: DecodeOptions(m.Options)}
	for _, f := range m.Fields {
		if f == 0 || f > uint32(lastOption) {
			return api.OptionsChange{}, fmt.Errorf("%w: option %d", ErrNewerFormat, f)
		}
		c.Fields = append(c.Fields, api.Option(f))
	}
	return c, nil
}

// applyOptions changes the options, unless they would not make sense any more.
func (s *State) applyOptions(m *grouppb.OptionsChange, o *Outcome) error {
	c, err := DecodeChange(m)
	if err != nil {
		return err
	}
	copy(o.Nonce[:], m.Nonce)
	next := c.Apply(s.Options)
	if s.Deleted || next.Check() != nil || !s.hasLevelFor(c) {
		return nil
	}
	if SetsReadDelay(c) && !s.maySetReadDelay(m.Initial) {
		return nil
	}
	s.Options, o.OK = next, true
	if SetsReadDelay(c) {
		s.ReadDelay = &ReadDelay{Delay: next.ReadDelay}
	}
	return nil
}
