package claims

import (
	"context"
	"time"

	"github.com/copycat-replication/copycat/internal/control/inquiry"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/structures/internal/claimspb"
	"github.com/copycat-replication/copycat/structures/internal/lease"
)

// holdPoll is how often HoldIn looks at the local state.
const holdPoll = 50 * time.Millisecond

// HoldIn appends the only claim of a session that the caller keeps alive and ends. It yields the token when the
// claim is granted, and then waits for its removal. The error is ErrLocked if it was not granted within wait,
// unless that is negative.
func (l *List) HoldIn(ctx context.Context, session uint64, r Request, wait time.Duration, yield func(inquiry.Row) error) error {
	id := lease.ID{Session: session, Serial: 1}
	added, err := l.propose(ctx, id, claimspb.Command{Op: claimspb.Command_ADD, Key: []byte(r.Key), Value: r.Value})
	for began, held := time.Now(), false; err == nil; {
		var exists, granted bool
		if err := l.View(func() { _, exists = l.machine.find(id); granted = l.machine.isGranted(id) }); err != nil {
			return err
		}
		switch {
		case !exists:
			return ErrBroken
		case granted && !held:
			held, err = true, yield(inquiry.Row{Number: added.token})
		case !granted && wait >= 0 && time.Since(began) >= wait:
			return ErrLocked
		}
		if err := pace.Sleep(ctx, holdPoll); err != nil {
			return err
		}
	}
	return err
}
