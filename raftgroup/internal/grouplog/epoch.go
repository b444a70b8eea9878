package grouplog

import (
	"slices"
	"time"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// Epoch is the newest epoch that a log has begun. It is replaced, never changed.
type Epoch struct {
	api.Epoch
	Clock int64 // the log time of its beginning

	// These identify the genesis that it belongs to. A restore or a re-creation changes the token.
	token    api.Token
	recovery uint32
}

// BelongsTo reports whether e is the epoch of a genesis. A nil Epoch belongs to none.
func (e *Epoch) BelongsTo(g *api.Genesis) bool {
	return e != nil && e.token == g.Token && e.recovery == g.Group.Incarnation.Recovery
}

// Public returns what state machines see: the zero value for a nil Epoch.
func (e *Epoch) Public() api.Epoch {
	if e == nil {
		return api.Epoch{}
	}
	return e.Epoch
}

// BeginEpoch returns the record that begins the epoch of a genesis with a Succession.
func BeginEpoch(g *api.Genesis) *grouppb.BeginEpoch {
	return &grouppb.BeginEpoch{Token: g.Token[:], Recovery: g.Group.Incarnation.Recovery, Shared: g.Succession.Shared}
}

// applyEpoch takes the floor from the log time. Unlike a count of restores, that also grows when one
// backup is restored twice. Microseconds stay below 2^53, which JSON clients need, until the year 2255.
func (s *State) applyEpoch(m *grouppb.BeginEpoch, trusted bool, o *Outcome) {
	e := &Epoch{Clock: s.Clock, recovery: m.Recovery}
	copy(e.token[:], m.Token)
	repeated := s.Epoch != nil && s.Epoch.token == e.token && s.Epoch.recovery == e.recovery
	if repeated || s.Level < Level2 || s.Deleted || !trusted {
		return
	}
	next := api.Commit{First: s.Commits + 1, Epoch: s.Epoch.Public()}
	e.Epoch = api.Epoch{Floor: max(next.Serial(), uint64(s.Clock/int64(time.Microsecond))), First: next.First, Shared: m.Shared}
	if s.Sessions.openedAfter(m.Shared) {
		e.Shared = o.Index // somebody has used the group without an epoch, and may have made a snapshot
	}
	s.Epoch, o.OK = e, true
}

// openedAfter reports whether a session has opened after an index, at which all earlier ones were about to end.
func (t *SessionTable) openedAfter(index uint64) bool {
	return slices.ContainsFunc(t.Sorted(), func(s *Session) bool { return s.ID > index }) ||
		slices.ContainsFunc(t.tombstones(), func(b tombstone) bool { return b.session > index })
}

// LongestTTL returns the longest TTL of the live sessions.
func (t *SessionTable) LongestTTL() (ttl time.Duration) {
	for s := range t.all {
		ttl = max(ttl, s.TTL)
	}
	return ttl
}

func (e *Epoch) encode() *grouppb.Epoch {
	if e == nil {
		return nil
	}
	return &grouppb.Epoch{Token: e.token[:], Recovery: e.recovery, Shared: e.Shared, Floor: e.Floor, First: e.First, Clock: e.Clock}
}

func decodeEpoch(m *grouppb.Epoch) *Epoch {
	if m == nil {
		return nil
	}
	e := &Epoch{Epoch: api.Epoch{Floor: m.Floor, First: m.First, Shared: m.Shared}, Clock: m.Clock, recovery: m.Recovery}
	copy(e.token[:], m.Token)
	return e
}
