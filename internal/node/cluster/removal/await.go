package removal

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/sys/pace"
)

// roundPause separates two rounds of a removal.
const roundPause = 250 * time.Millisecond

// ResolveAndRemove is the whole removal for a program.
func (s *Service) ResolveAndRemove(ctx context.Context, nameOrID string, meant Meaning) error {
	target, err := s.Resolve(ctx, nameOrID)
	if err := meant.Check(nameOrID, target, err); err != nil {
		return err
	}
	return Await(ctx, func() (nodestatus.Removal, error) { return s.Remove(ctx, target.Node.String(), true) })
}

// Await repeats a round of a removal until nothing is left or ctx has ended. Repeating it reaches the nodes that were restarting.
func Await(ctx context.Context, round func() (nodestatus.Removal, error)) error {
	left, err := round()
	if err != nil {
		return err
	}
	for unfinished(left) != nil {
		if left.SiteWaits && left.Leaderless > 0 { // only the operator can end that
			return fmt.Errorf("the removal is recorded, but not complete: %w: %w", fault.ErrNoQuorum, unfinished(left))
		}
		if pace.Sleep(ctx, roundPause) != nil {
			return fmt.Errorf("the removal is recorded, but not complete: %w: %w", unfinished(left), context.Cause(ctx))
		}
		if next, err := round(); err == nil {
			left = next
		} else if ctx.Err() == nil { // otherwise the round before says more
			return err
		}
	}
	return nil
}

// unfinished says what a removal waits for, or returns nil.
func unfinished(left nodestatus.Removal) error {
	switch {
	case left.SiteWaits && left.Leaderless > 0:
		return errors.New("this data center has restarted, and waits for the other one: remove all nodes of that one, or run copycat resume")
	case len(left.Unreached) > 0:
		return fmt.Errorf("not all nodes have recorded it, so repeat it: %q", left.Unreached)
	case left.Leaderless > 0:
		return fmt.Errorf("%d replicas that list the node have no leader; if their quorum is lost, see copycat recover -h, or with two sites copycat promote -h", left.Leaderless)
	case left.Listed > 0:
		return fmt.Errorf("%d replicas still list the node; copycat status on their leaders says why", left.Listed)
	}
	return nil
}
