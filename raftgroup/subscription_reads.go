package raftgroup

import (
	"context"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/position"
)

// ErrForeignPosition means that a Position is not part of a structure's history.
var ErrForeignPosition = position.ErrForeignPosition

// CheckHistory returns ErrForeignPosition unless p is of the same cluster, structure and incarnation as own.
func CheckHistory(p, own api.Position) error {
	return position.CheckHistory(position.PartsOf(p), position.PartsOf(own))
}

// ChangePosition returns the position of the nth change of a call, counted from 1. It precedes the call's own
// position, which the last change keeps.
func ChangePosition(call api.Position, n uint32) api.Position {
	parts := position.PartsOf(call)
	parts.Change = n
	return api.Position(position.New(parts))
}

// EventPosition is ChangePosition for the nth event of a call or change.
func EventPosition(of api.Position, n uint32) api.Position {
	parts := position.PartsOf(of)
	parts.Event = n
	return api.Position(position.New(parts))
}

// Position covers everything that the state machine has applied or is applying. It is zero at first.
func (s *Subscription) Position() api.Position { return s.inner().Reads().Position() }

// ReadFresh returns when the state machine has applied all that was committed more than bound before the call.
func (s *Subscription) ReadFresh(ctx context.Context, bound time.Duration) error {
	if err := s.inner().RequireMachine(); err != nil {
		return err
	}
	ctx, stop := s.QuorumContext(ctx)
	defer stop()
	return s.named(s.inner().Reads().ReadFresh(ctx, bound))
}

// ReadAtLeast returns when the state machine has applied the entry of p. It needs no quorum.
func (s *Subscription) ReadAtLeast(ctx context.Context, p api.Position) error {
	if err := s.inner().RequireMachine(); err != nil {
		return err
	}
	ctx, stop := s.QuorumContext(ctx)
	defer stop()
	return s.named(s.inner().Reads().ReadAtLeast(ctx, p))
}

// ReadTime is ReadBarrier, and returns the log time at which the leader answered. All timers up to that
// time have fired. The time is zero for a structure that does not use log time.
func (s *Subscription) ReadTime(ctx context.Context) (time.Time, error) {
	if err := s.inner().RequireMachine(); err != nil {
		return time.Time{}, err
	}
	ctx, stop := s.QuorumContext(ctx)
	defer stop()
	now, err := s.inner().Reads().ReadTime(ctx)
	return now, s.named(err)
}
