// Package timed is a state machine for tests of log time, timers and sessions. It hashes every call that
// it gets, so two copies have equal hashes only if they got the same calls.
package timed

import (
	"encoding/json"
	"fmt"
	"hash/fnv"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/api"
)

// State is the replicated state.
type State struct {
	Hash      uint64
	Time      time.Time
	Changes   uint64
	Fired     int
	Deadlines []time.Time // sorted
	Live      []api.SessionID
	Closed    int
	Expired   int
	Violation string // the first call that broke the contract
}

// Call is one call to the machine.
type Call struct {
	api.Commit
	Change api.SessionChange // 0 unless it is OnSession
	Hash   uint64            // of the state after it
}

// Machine sets a timer for each change.
type Machine struct {
	// Observe, if not nil, is told of every call.
	Observe func(Call)

	mu       sync.Mutex
	state    State
	restores int
}

// After returns a change that sets a timer. Its result is its api.Commit.
func After(d time.Duration) []byte { return []byte(d.String()) }

// State returns a copy of the state.
func (m *Machine) State() State {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.state
	s.Deadlines, s.Live = slices.Clone(s.Deadlines), slices.Clone(s.Live)
	return s
}

// Restores counts the calls of Restore.
func (m *Machine) Restores() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.restores
}

func (s *State) require(ok bool, c api.Commit, what string) {
	if !ok && s.Violation == "" {
		s.Violation = fmt.Sprintf("entry %d: %s", c.Position.Index(), what)
	}
}

func (s *State) isDue(now time.Time) bool { return len(s.Deadlines) > 0 && !s.Deadlines[0].After(now) }

func (m *Machine) call(c api.Commit, change api.SessionChange, effect func(*State)) {
	m.mu.Lock()
	s := &m.state
	s.require(!c.Time.Before(s.Time), c, "time went back")
	s.require(c.First == s.Changes+1, c, "wrong change number")
	s.require(s.isDue(c.Time) == (c.Session == 0), c, "a timer fired early or was skipped")
	effect(s)
	h := fnv.New64a()
	_, _ = fmt.Fprint(h, s.Hash, c.First, c.Time.UnixNano(), c.Session, c.Position.Index(), change)
	s.Hash, s.Time = h.Sum64(), c.Time
	m.mu.Unlock()
	if m.Observe != nil {
		m.Observe(Call{c, change, h.Sum64()})
	}
}

// Apply must never be called.
func (m *Machine) Apply(uint64, [][]byte) []any {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.state.Violation = "Apply was called instead of ApplyCommit"
	return nil
}

// ApplyCommit sets the timers. It ignores changes that are not positive durations.
func (m *Machine) ApplyCommit(c api.Commit, changes [][]byte) (results []any) {
	m.call(c, 0, func(s *State) {
		s.require(slices.Contains(s.Live, c.Session), c, "changes of a session that is not open")
		for _, change := range changes {
			if d, err := time.ParseDuration(string(change)); err == nil && d > 0 {
				s.Deadlines = append(s.Deadlines, c.Time.Add(d))
			}
			s.Changes++
			results = append(results, c)
		}
		slices.SortFunc(s.Deadlines, time.Time.Compare)
	})
	return results
}

// NextDeadline returns the earliest timer.
func (m *Machine) NextDeadline() time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.state.Deadlines) == 0 {
		return time.Time{}
	}
	return m.state.Deadlines[0]
}

// OnTimer removes the timers that are due.
func (m *Machine) OnTimer(c api.Commit) {
	m.call(c, 0, func(s *State) {
		for s.isDue(c.Time) {
			s.Deadlines = s.Deadlines[1:]
			s.Fired++
		}
	})
}

// OnSession tracks the live sessions.
func (m *Machine) OnSession(c api.Commit, change api.SessionChange) {
	m.call(c, change, func(s *State) {
		s.require(slices.Contains(s.Live, c.Session) != (change == api.SessionOpened), c, "a session opened twice, or ended without being open")
		s.Live = slices.DeleteFunc(s.Live, func(id api.SessionID) bool { return id == c.Session })
		switch change {
		case api.SessionOpened:
			s.Live = append(s.Live, c.Session)
		case api.SessionClosed:
			s.Closed++
		case api.SessionExpired:
			s.Expired++
		}
	})
}

// Capture implements api.StateMachine.
func (m *Machine) Capture() (func(io.Writer) error, error) {
	s := m.State()
	return func(w io.Writer) error { return json.NewEncoder(w).Encode(s) }, nil
}

// Restore implements api.StateMachine.
func (m *Machine) Restore(from io.Reader) error {
	var s State
	data, err := io.ReadAll(from)
	if err == nil && len(data) > 0 {
		err = json.Unmarshal(data, &s)
	}
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.state = s
	m.restores++
	return nil
}
