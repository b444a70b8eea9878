package subscription

import (
	"context"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/internal/fault/cause"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// The pauses between two requests for a feature level double from the first to the last.
const (
	firstLevelRetry = 2 * time.Millisecond
	lastLevelRetry  = 100 * time.Millisecond
)

// AwaitLevel implements raftgroup.Subscription.AwaitLevel, which has the contract.
func (s *Subscription) AwaitLevel(ctx context.Context) error {
	if s.Level() == grouplog.LevelBase || s.machine == nil {
		return nil
	}
	t := &s.machine.slot
	return t.awaitSlot(ctx, func() bool { return t.admitted })
}

// Level is the feature level that the group needs before it serves this subscription.
func (s *Subscription) Level() grouplog.Level {
	if s.isKeyed() {
		return grouplog.KindKey.Level()
	}
	if s.machine != nil && (s.cfg.SessionTTL > 0 || s.machine.needsLevel()) {
		return grouplog.LevelExtended
	}
	return grouplog.LevelBase
}

// Admit notes that the group has the subscription's Level, which is above the base level.
func (p Port) Admit() {
	if m := p.s.machine; m != nil {
		m.slot.update(func() { m.slot.admitted = true })
	}
}

// NoteLevel records the group's applied feature level.
func (p Port) NoteLevel(level grouplog.Level) {
	if p.s.groupLevel.Load() < uint32(level) {
		p.s.groupLevel.Store(uint32(level))
	}
}

// RequireLevel implements raftgroup.Subscription.RequireFeatureLevel, which has the contract.
func (s *Subscription) RequireLevel(ctx context.Context, want grouplog.Level) error {
	if want > grouplog.MaxLevel {
		return &api.UpgradeError{Structure: s.cfg.Structure, Nodes: []string{s.env.Node.String()}}
	}
	if s.groupLevel.Load() >= uint32(want) {
		return nil
	}
	for pause := firstLevelRetry; s.groupLevel.Load() < uint32(want); pause = min(2*pause, lastLevelRetry) {
		if isClosed(s.proposalsEnded) || isClosed(s.commitsClosed) {
			return fmt.Errorf("structure %s: raise the feature level: %w", s.cfg.Structure, s.why())
		}
		if g := s.source(); g != nil {
			if blocked := g.RaiseLevel(ctx, s, want); blocked != nil {
				return blocked
			}
		}
		if s.env.Sleep(ctx, pause) != nil {
			return fmt.Errorf("structure %s: raise the feature level: %w", s.cfg.Structure, s.explainLeaderless(ctx.Err()))
		}
	}
	if logged := s.loggedLevel.Swap(uint32(want)); logged != uint32(want) { // concurrent callers share one line
		s.env.Logger.Info("the structure's feature level was raised: releases below it cannot run the structure",
			"structure", s.cfg.Structure.String(), "feature_level", uint32(want), "cause", cause.Of(ctx))
	}
	return nil
}

// AvailableLevel implements raftgroup.Subscription.AvailableFeatureLevel, which has the contract.
func (s *Subscription) AvailableLevel() grouplog.Level {
	level := grouplog.Level(s.groupLevel.Load())
	if level == grouplog.MaxLevel {
		return level
	}
	return max(level, s.env.ClusterLevel())
}
