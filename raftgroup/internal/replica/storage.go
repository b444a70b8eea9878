package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
	"github.com/copycat-replication/copycat/raftgroup/internal/snapkeeper"
	"github.com/copycat-replication/copycat/wal"
)

// groupStorage shows raft one group's part of the log store. Raft reads
// through it from the group's step; delivery cursors read through it too.
type groupStorage struct {
	log   api.LogStore
	group uint64

	sharing  grouplog.Sharing // among the delivery cursors
	repaired *repairedEntries
	trim     trimState // owned by the step
	released uint64    // see releaseCache; owned by the step
	sends    sendReads
	replay   *replay
	// readyMayWait is set while Raft makes a Ready that may leave committed entries to a fetch. Owned by the step.
	readyMayWait bool

	diskCalls sched.DiskCalls // see diskcalls.go

	// What raft starts from: the hard state, and the membership as of the applied
	// index. Nil when it has asked for them.
	hard *raftpb.HardState
	conf *raftpb.ConfState

	// offer is the newest snapshot held, as raft hands it to a follower: a
	// reference, not the bytes. Owned by the group's step.
	offer *raftpb.Snapshot

	// history covers the log up to Group.lastIndex: see package history. Owned by the group's step.
	history grouplog.TermHistory

	// pins are the indexes after which exports read the log. Owned by the group's step.
	pins []uint64
	// unarchived is the first index that an archiver still needs, or zero.
	unarchived atomic.Uint64

	// What holds compactions back, also while the group is quiesced. Owned by the group's step.
	laggards laggards
	refusals snapkeeper.Refusals

	// These outlast a quiesced period too. Owned by the group's step.
	dispute grouplog.Dispute
	digests digestLog
}

func (s *groupStorage) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	return s.hard, s.conf, nil
}

func (s *groupStorage) Term(i uint64) (uint64, error) {
	term, err := s.log.Term(s.group, i)
	return term, raftError(err)
}

func (s *groupStorage) LastIndex() (uint64, error) {
	i, err := s.log.LastIndex(s.group)
	return i, raftError(err)
}

func (s *groupStorage) FirstIndex() (uint64, error) {
	i, err := s.log.FirstIndex(s.group)
	return i, raftError(err)
}

func (s *groupStorage) Snapshot() (*raftpb.Snapshot, error) {
	if s.offer == nil {
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	return s.offer, nil
}

// releaseCache tells the log store how far the replica, its subscriptions and its replicating followers have read.
func (s *groupStorage) releaseCache(g *Replica) {
	passed := g.state.Index
	if passed == s.released {
		return
	}
	for _, sub := range g.sessions.subs {
		passed = min(passed, sub.port.Delivered())
	}
	if g.isLeader() {
		g.rn.WithProgress(func(_ uint64, _ raft.ProgressType, pr tracker.Progress) {
			if pr.State == tracker.StateReplicate {
				passed = min(passed, pr.Match)
			}
		})
	}
	s.released = passed
	s.log.ReleaseCache(s.group, passed)
}

// onceReader reads a part of the log that nobody else is likely to read.
type onceReader struct{ store *groupStorage }

func (r onceReader) ReadEntries(lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	entries, err := r.store.readLogOnce(lo, hi, maxBytes)
	if errors.Is(err, wal.ErrDamage) {
		return r.store.ReadEntries(lo, hi, maxBytes) // which knows what was fetched again
	}
	return entries, err
}

// raftError turns the log store's two expected errors into those that raft
// knows by identity.
func raftError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, wal.ErrCompacted):
		return raft.ErrCompacted
	case errors.Is(err, wal.ErrUnavailable):
		return raft.ErrUnavailable
	}
	return err
}

// raftLogger sends raft's log to the user's, and turns raft's panics into Go
// panics that the group's step contains.
type raftLogger struct{ log *slog.Logger }

func (l raftLogger) Debug(v ...any)              { l.log.Debug(fmt.Sprint(v...)) }
func (l raftLogger) Debugf(f string, v ...any)   { l.debugf(f, v...) }
func (l raftLogger) Info(v ...any)               { l.log.Debug(fmt.Sprint(v...)) }
func (l raftLogger) Infof(f string, v ...any)    { l.debugf(f, v...) }
func (l raftLogger) Warning(v ...any)            { l.log.Warn(fmt.Sprint(v...)) }
func (l raftLogger) Warningf(f string, v ...any) { l.warnf(f, v...) }
func (l raftLogger) Error(v ...any)              { l.log.Error(fmt.Sprint(v...)) }
func (l raftLogger) Errorf(f string, v ...any)   { l.log.Error(fmt.Sprintf(f, v...)) }
func (l raftLogger) Fatal(v ...any)              { l.Panic(v...) }
func (l raftLogger) Fatalf(f string, v ...any)   { l.Panicf(f, v...) }
func (l raftLogger) Panic(v ...any)              { panic(raftPanic(fmt.Sprint(v...))) }
func (l raftLogger) Panicf(f string, v ...any)   { panic(raftPanic(fmt.Sprintf(f, v...))) }

// warnf warns, but not of a leader that takes no more for now: proposals wait in their windows.
func (l raftLogger) warnf(f string, v ...any) {
	if strings.Contains(f, "uncommitted entry size limit") {
		l.debugf(f, v...)
		return
	}
	l.log.Warn(fmt.Sprintf(f, v...))
}

// debugf formats only if somebody listens: with thousands of groups, raft's
// chatter is not free.
func (l raftLogger) debugf(f string, v ...any) {
	if l.log.Enabled(context.Background(), slog.LevelDebug) {
		l.log.Debug(fmt.Sprintf(f, v...))
	}
}

// raftPanic is what raft reports through its logger when an invariant of its
// own is broken. The group's step recovers it: the replica stops, the process
// does not.
type raftPanic string

func (p raftPanic) Error() string { return "raft: " + string(p) }
