package eventlog

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/eventlogpb"
)

// This file resizes a log until the upgrade to feature level 7 is final. Delete it, and result.replacedChoice, once no
// release of level 6 can share the cluster.

// resizeWait bounds how long a decision may wait for its commit. A program may choose a limit meanwhile.
const resizeWait = 5 * time.Second

// resizeInVersion6 is resize without the command RESIZE.
func (l *Log[T]) resizeInVersion6(ctx context.Context, limit int64, isDue func() bool) error {
	for l.holds(isDue) && !l.unstoredChoice.Load() {
		var due bool
		if err := l.handle.Read(ctx, []copycat.ReadLevel{copycat.Linearizable}, func() { due = isDue() }); err != nil || !due {
			return err
		}
		brief, cancel := context.WithTimeout(ctx, resizeWait)
		err := l.replaceLimit(brief, limit)
		timedOut := brief.Err() != nil && ctx.Err() == nil
		if cancel(); err == nil || !timedOut {
			return err
		}
	}
	return nil
}

// replaceLimit restores a limit that a program has chosen just before, because no command of version 6 is conditional.
func (l *Log[T]) replaceLimit(ctx context.Context, limit int64) error {
	if !l.handle.TryUpgrade(ctx, base.V6, keepFeature) {
		return nil // the log still drops events, and stops no writer
	}
	store := func(limit int64, policy eventlogpb.Policy) (chosen int64, err error) {
		cmd := eventlogpb.Command{Op: eventlogpb.Command_UPDATE_RETENTION, Named: &eventlogpb.Retention{MaxBytes: limit}, Policy: policy}
		r, err := l.handle.ProposeAs(ctx, base.V6, &cmd)
		if errors.Is(err, copycat.ErrNoResult) { // it is committed, typically inside a snapshot
			return 0, nil
		}
		return r.replacedChoice, cmp.Or(err, r.err)
	}
	chosen, err := store(limit, eventlogpb.Policy_KEEP)
	if err == nil && chosen != 0 {
		_, err = store(chosen, eventlogpb.Policy_DROP)
	}
	return err
}
