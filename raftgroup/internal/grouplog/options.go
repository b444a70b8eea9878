package grouplog

import (
	"fmt"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/snapshot"
)

// SnapshotRef is the identity of a snapshot.
type SnapshotRef = snapshot.Ref

// Options are replicated with the group.
type Options = api.Options

const lastOption = api.OptionVoterDataCenters

func decodeOptions(m *grouppb.Options) Options { return api.DecodeOptions(m).WithDefaults() }

// DecodeChange refuses a field that this binary does not know: a newer one
// would decide otherwise.
func DecodeChange(m *grouppb.OptionsChange) (api.OptionsChange, error) {
	if m == nil || m.Options == nil {
		return api.OptionsChange{}, fmt.Errorf("%w: a change of options without any", ErrMalformedEntry)
	}
	c := api.OptionsChange{Options: api.DecodeOptions(m.Options)}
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
