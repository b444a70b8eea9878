package load

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// errBehind says that a subscriber was not handed all that its proposer had back.
var errBehind = errors.New("subscribers lack changes")

// Unwatched says that subscribers are not to be waited for: they are in other processes, or the system only
// settles proposals. To be called before the load begins.
func (l *Load) Unwatched() { l.unwatched = true }

// catchUp waits until every subscriber has the last changes, for as long as any comes further. A system
// whose followers applied nothing would else be the cheapest one.
func (l *Load) catchUp(ctx context.Context) error {
	look := time.NewTicker(10 * time.Millisecond)
	defer look.Stop()
	l.behind = l.lag()
	for moved := time.Now(); l.behind > 0; {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-look.C:
		}
		if lag := l.lag(); lag < l.behind {
			l.behind, moved = lag, time.Now()
		} else if time.Since(moved) >= drainTime {
			l.note(fmt.Errorf("%w: %d of them, and none has come for %v", errBehind, l.behind, drainTime))
			break
		}
	}
	return nil
}

// lag counts the last changes of proposers that subscribers have not been handed.
func (l *Load) lag() (n uint64) {
	if l.unwatched {
		return 0
	}
	for _, ln := range l.lanes {
		owed := ln.sent.Load()
		owed -= min(owed, l.Lost(ln.structure))
		for seat := range l.plan.Seats() {
			if seat < l.plan.Subscribed() || seat >= l.plan.Nodes {
				n += owed - min(owed, l.Consumer(seat, ln.structure).last[ln.node].Load())
			}
		}
	}
	return n
}
