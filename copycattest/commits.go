package copycattest

import (
	"time"

	"github.com/copycat-replication/copycat"
)

const (
	// epochChanges is how many consecutive changes of a checked history share a log time and a session.
	epochChanges = 4
	// liveSessions is how many sessions are open at a time.
	liveSessions = 3
)

// commitAt invents the context of a change from its number alone, so that it does not depend on batching.
// Log time advances in steps that grow from milliseconds to hours.
func commitAt(first uint64) copycat.Commit {
	epoch := time.Duration((first - 1) / epochChanges)
	growth := min(epoch, 100)
	return copycat.Commit{
		First:   first,
		Time:    time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC).Add(epoch * growth * growth * growth * 10 * time.Millisecond),
		Session: copycat.SessionID(epoch + 1),
	}
}

// deliver applies changes through the optional interfaces that a state machine implements.
func deliver(m copycat.StateMachine, first uint64, changes [][]byte) (results []any, err error) {
	_, hasCommits := m.(copycat.CommitApplier)
	timers, hasTimers := m.(copycat.TimerHandler)
	observer, hasSessions := m.(copycat.SessionObserver)
	if !hasCommits && !hasTimers && !hasSessions {
		return m.Apply(first, changes), nil
	}
	var batch []copycat.CommitChanges
	flush := func() {
		var got []any
		got, err = applyEntries(m, batch)
		results, batch = append(results, got...), nil
	}
	for len(changes) > 0 {
		c, offset := commitAt(first), int((first-1)%epochChanges)
		if offset == 0 && (hasTimers || hasSessions) {
			if flush(); err != nil {
				return nil, err
			}
		}
		if offset == 0 && hasTimers {
			if deadline := timers.NextDeadline(); !deadline.IsZero() && !deadline.After(c.Time) {
				timers.OnTimer(copycat.Commit{First: first, Time: c.Time})
			}
		}
		if offset == 0 && hasSessions {
			rotateSessions(observer, c)
		}
		n := min(epochChanges-offset, len(changes))
		batch = append(batch, copycat.CommitChanges{Commit: c, Changes: changes[:n:n]})
		first, changes = first+uint64(n), changes[n:]
	}
	flush()
	return results, err
}

// applyEntries applies log entries in as few calls as the state machine allows. It returns at least one result for each change.
func applyEntries(m copycat.StateMachine, entries []copycat.CommitChanges) (results []any, _ error) {
	add := func(got []any, changes int) {
		results = append(append(results, got...), make([]any, max(changes-len(got), 0))...)
	}
	if batcher, ok := m.(copycat.BatchApplier); ok && len(entries) > 0 {
		changes := 0
		for _, e := range entries {
			changes += len(e.Changes)
		}
		got, err := batcher.ApplyCommits(entries)
		add(got, changes)
		return results, err
	}
	for _, e := range entries {
		if applier, ok := m.(copycat.CommitApplier); ok {
			add(applier.ApplyCommit(e.Commit, e.Changes), len(e.Changes))
		} else {
			add(m.Apply(e.Commit.First, e.Changes), len(e.Changes))
		}
	}
	return results, nil
}

// rotateSessions ends the oldest session and opens that of c.
func rotateSessions(observer copycat.SessionObserver, c copycat.Commit) {
	if c.Session > liveSessions {
		oldest, end := c, copycat.SessionClosed
		if oldest.Session -= liveSessions; oldest.Session%2 == 0 {
			end = copycat.SessionExpired
		}
		observer.OnSession(oldest, end)
	}
	observer.OnSession(c, copycat.SessionOpened)
}
