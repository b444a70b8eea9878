package copycat

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/internal/nodestatus"
	"github.com/copycat-replication/copycat/raftgroup"
)

// UnhealthyError says what WaitHealthy was still waiting for when it gave up.
type UnhealthyError struct {
	Structures []StructureStatus // Waits says what each of them lacks
	Conditions []Condition       // the critical ones
	Err        error             // why it was not waited for longer
}

// maxConditionsInError bounds how many conditions the text of an UnhealthyError spells out.
const maxConditionsInError = 3

// Error names the first conditions and structures, and says what they lack.
func (e *UnhealthyError) Error() string {
	var parts []string
	for i, c := range e.Conditions {
		if i == maxConditionsInError {
			parts = append(parts, fmt.Sprintf("%d more conditions", len(e.Conditions)-i))
			break
		}
		parts = append(parts, c.String())
	}
	if len(e.Structures) > 0 || len(parts) == 0 {
		parts = append(parts, fmt.Sprintf("%d structures with a replica here are not healthy%s", len(e.Structures), listed(e.Structures)))
	}
	return fmt.Sprintf("%s: %v", strings.Join(parts, "; "), e.Err)
}

// Unwrap makes errors.Is see why.
func (e *UnhealthyError) Unwrap() error { return e.Err }

// Is makes errors.Is see the causes of the conditions, too.
func (e *UnhealthyError) Is(target error) bool {
	return slices.ContainsFunc(e.Conditions, func(c Condition) bool { return errors.Is(c.Cause, target) })
}

// WaitHealthy implements CopyCat.
func (n *node) WaitHealthy(ctx context.Context) error { return n.waitHealthy(ctx, false) }

// waitHealthy is WaitHealthy, and waits for the program too if it is to. Critical conditions
// count from their first moment: a grace period must not pass for health.
func (n *node) waitHealthy(ctx context.Context, program bool) error {
	ctx, cancel := n.within(ctx)
	defer cancel()
	if n.ctx.Err() != nil {
		return fmt.Errorf("wait until healthy: %w", ErrClosed)
	}
	n.monitor.probeSoon()
	for {
		err := n.host.Load().AwaitHealthy(ctx, program)
		conditions := critical(n.observeConditions())
		var left *raftgroup.UnhealthyError
		switch {
		case errors.As(err, &left):
			return &UnhealthyError{Structures: n.structureStatuses(left.Left), Conditions: conditions, Err: left.Err}
		case err != nil || len(conditions) == 0:
			return err
		}
		if conditions = n.awaitNoCritical(ctx); len(conditions) > 0 {
			return &UnhealthyError{Conditions: conditions, Err: context.Cause(ctx)}
		}
	}
}

// conditionPoll is how often WaitHealthy checks whether the critical conditions have cleared.
const conditionPoll = 100 * time.Millisecond

// awaitNoCritical returns nothing once no critical condition is left, or those left when ctx ends.
func (n *node) awaitNoCritical(ctx context.Context) []Condition {
	tick := time.NewTicker(conditionPoll)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
		if left := critical(n.observeConditions()); len(left) == 0 || ctx.Err() != nil {
			return left
		}
	}
}

// health waits for the command copycat, and says what is missing when ctx has ended.
func (n *node) health(ctx context.Context) (out nodestatus.Health, err error) {
	err = n.waitHealthy(ctx, true)
	var left *UnhealthyError
	switch {
	case err == nil:
		out.Healthy = true
	case errors.As(err, &left) && ctx.Err() != nil:
		out.Conditions = publicConditions(left.Conditions)
		for _, s := range left.Structures {
			out.Left = append(out.Left, nodestatus.Lack{ID: s.ID.String(), Catalog: s.Catalog, Role: s.Role, Lacks: s.Waits})
		}
		return out, nil
	}
	return out, err
}

// publicConditions are conditions as the command gets them.
func publicConditions(conditions []Condition) (out []nodestatus.Condition) {
	for _, c := range conditions {
		one := nodestatus.Condition{Kind: string(c.Kind), Severity: string(c.Severity), Peer: c.Peer, Cause: text(c.Cause), Remedy: c.Remedy, Since: c.Since}
		if !c.Structure.IsZero() {
			one.Structure = c.Structure.String()
		}
		out = append(out, one)
	}
	return out
}
