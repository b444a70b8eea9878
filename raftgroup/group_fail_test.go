package raftgroup

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

// TestFailureKeepsItsCause: whatever stops a replica, the error is ErrGroupFailed and its cause, and says so once.
func TestFailureKeepsItsCause(t *testing.T) {
	t.Parallel()
	cause := errors.New("no such luck")
	for _, given := range []error{cause, fmt.Errorf("%w: %w", ErrGroupFailed, cause)} {
		s := hostileStage(t, 1)
		if err := s.inStep(s.nodes[0], func(g *Group) { g.fail(given) }); err != nil {
			t.Fatal(err)
		}
		err := s.replicaOf(s.nodes[0]).failure
		if !errors.Is(err, ErrGroupFailed) || !errors.Is(err, cause) || strings.Count(err.Error(), ErrGroupFailed.Error()) != 1 {
			t.Errorf("stopped by %q, it has failed with %q", given, err)
		}
	}
}
