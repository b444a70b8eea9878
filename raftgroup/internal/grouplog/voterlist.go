package grouplog

import "github.com/copycat-replication/copycat/internal/grouppb"

// voterListLevel is the feature level of Options.VoterDataCenters.
//
// Below that level, the list can only come from the genesis. Releases up to 0.10 have stored the genesis without it,
// so replicas may disagree on it. A replica that has a list therefore proposes the raise, whose record carries the list
// to all replicas. From then on they agree, and only a change of options alters the list.
const voterListLevel = Level4

// NeededLevel is the level that a node must support to get a replica: the group's own, or that of a pending raise
// for the list of its genesis.
func (s *State) NeededLevel() Level {
	if len(s.Options.VoterDataCenters) > 0 {
		return max(s.Level, voterListLevel)
	}
	return s.Level
}

// DropsVoterList reports whether a raise would erase this replica's list, because its proposer has lost the list.
// Only the leader asks, before it appends the raise: the answer may differ between replicas.
func (s *State) DropsVoterList(m *grouppb.FeatureLevel) bool {
	return s.settlesVoterList(m) && len(m.VoterDataCenters) < len(s.Options.VoterDataCenters)
}

// adoptVoterList takes the list from a raise that is about to take effect.
func (s *State) adoptVoterList(m *grouppb.FeatureLevel) {
	if s.settlesVoterList(m) {
		s.Options.VoterDataCenters = m.VoterDataCenters
	}
}

func (s *State) settlesVoterList(m *grouppb.FeatureLevel) bool {
	return s.Level < voterListLevel && Level(m.Level) >= voterListLevel
}
