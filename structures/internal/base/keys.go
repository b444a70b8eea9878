package base

import (
	"context"
	"slices"
	"time"

	"github.com/copycat-replication/copycat"
)

// Keys selects what a read looks at: the key Start alone, or those from there up to but excluding End.
// An empty End means no upper bound.
type Keys struct {
	Start, End string
	Single     bool
}

// KeyExpirer is a Machine whose timers change a key only by removing it.
type KeyExpirer interface {
	// Expires reports whether a timer that is due at a log time may remove one of the keys.
	Expires(keys Keys, now time.Time) bool
}

type keysMark struct{}

// Reading returns the context for a read of only some keys, which then does not wait for the expiry of others.
// It marks only linearizable reads, since those with bounded staleness share their barriers.
func (r *Replica) Reading(ctx context.Context, levels []copycat.ReadLevel, keys Keys) context.Context {
	if r.nextDeadline(ctx).IsZero() || slices.ContainsFunc(levels, func(l copycat.ReadLevel) bool { return l != copycat.Linearizable }) {
		return ctx
	}
	return context.WithValue(ctx, keysMark{}, keys)
}

// IgnoresTimers tells the engine whether the read under ctx cannot see the timers that are due at a log time.
func (r *Replica) IgnoresTimers(ctx context.Context, now time.Time) (ignores bool) {
	keys, marked := ctx.Value(keysMark{}).(Keys)
	if m, ok := r.machine.(KeyExpirer); ok && marked {
		_ = r.ViewContext(ctx, func() { ignores = !m.Expires(keys, now) }) // the read reports the error
	}
	return ignores
}
