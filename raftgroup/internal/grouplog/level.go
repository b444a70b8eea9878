package grouplog

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
)

// Level says which entry kinds and state fields a group uses, or a node supports. A group's level
// rises by a committed entry when a feature is first used, and never falls.
type Level uint32

// The feature levels. Their numbers are part of the log's format.
const (
	// LevelBase is the first release.
	LevelBase Level = 0
	// LevelExtended adds verified log time, ticks, session TTLs and state digests.
	LevelExtended Level = 1
	// Level2 adds epochs, read delays, encryption, and version 2 of the ready-made structures' commands and snapshots.
	Level2 Level = 2
	// Level3 adds version 3 of the ready-made structures' commands and snapshots.
	Level3 Level = 3
	// Level4 adds the list of data centers for the voters, and the large values of the ready-made structures.
	Level4 Level = 4
	// Level5 adds the terms of hashiraft's leaders: their claims, and version 2 of its snapshots.
	Level5 Level = 5
	// Level6 adds version 6 of the ready-made structures' commands and snapshots.
	Level6 Level = 6
	// Level7 adds version 7 of the ready-made structures' commands and snapshots.
	Level7 Level = 7

	// MinPeerLevel is the level that every running peer supports, because the transport refuses older builds.
	// Gossip and the roster may still list a lower one, for a node that is down or refused.
	MinPeerLevel = Level5
	// MaxLevel is the level that this build supports.
	MaxLevel = Level7
)

// Level is the level that a group must have before an entry of this kind is appended.
func (k Kind) Level() Level {
	switch {
	case k > KindDigest:
		return Level2
	case k > KindFeatureLevel:
		return LevelExtended
	}
	return LevelBase
}

// Raise returns the record that raises the group to a level, and vouches for some nodes.
func (s *State) Raise(to Level, nodes ...id.Node) *grouppb.FeatureLevel {
	m := &grouppb.FeatureLevel{Level: uint32(to)}
	for _, node := range nodes {
		m.Nodes = append(m.Nodes, node[:])
	}
	if to >= voterListLevel {
		m.VoterDataCenters = s.Options.VoterDataCenters
	}
	return m
}

// MayRaise reports whether a record would raise the level: it must vouch for every member.
func (s *State) MayRaise(m *grouppb.FeatureLevel) bool {
	for _, node := range s.Members {
		if !vouchesFor(m, node) {
			return false
		}
	}
	return Level(m.Level) > s.Level
}

func vouchesFor(m *grouppb.FeatureLevel, node id.Node) bool {
	return slices.ContainsFunc(m.Nodes, func(n []byte) bool { return bytes.Equal(n, node[:]) })
}

// applyLevel raises the level. Joining nodes that the record does not vouch for have to ask again.
func (s *State) applyLevel(m *grouppb.FeatureLevel, clock int64, o *Outcome) error {
	if Level(m.Level) > MaxLevel {
		return fmt.Errorf("%w: feature level %d", ErrNewerFormat, m.Level)
	}
	if o.OK = s.MayRaise(m); !o.OK {
		return nil
	}
	s.adoptVoterList(m)
	s.Level = Level(m.Level)
	s.Intents = slices.DeleteFunc(s.Intents, func(i Intent) bool { return !vouchesFor(m, i.Node) })
	if !s.BaseSet {
		s.resetClock(clock) // no state machine has seen the unverified timestamps
	}
	return nil
}

func (s *State) resetClock(clock int64) {
	s.Clock = clock
	for i := range s.Intents {
		s.Intents[i].clock = min(s.Intents[i].clock, clock)
	}
	for i := range s.newMembers {
		s.newMembers[i].clock = min(s.newMembers[i].clock, clock)
	}
}

// flagVerified, in the third byte of an entry, marks a timestamp that was checked against other clocks.
const flagVerified = 1

// StampVerified is StampClock for a time that was checked against other nodes' clocks.
func StampVerified(data []byte, clock int64) {
	if len(data) >= fixedHeaderSize {
		StampClock(data, clock)
		data[2] |= flagVerified
	}
}

// trustsStamp reports whether an entry's timestamp may advance log time. Unverified stamps come from a
// leader that has not applied the raise yet, and from the machine on which a group was rebuilt.
func (s *State) trustsStamp(data []byte) bool {
	return s.Level == LevelBase || len(data) >= fixedHeaderSize && data[2]&flagVerified != 0
}
