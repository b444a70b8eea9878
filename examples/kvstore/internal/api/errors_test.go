package api

import (
	"errors"
	"testing"

	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/sharded"
)

func TestUnavailableNamesTheOutcome(t *testing.T) {
	for want, err := range map[string]error{
		NotApplied: sharded.ErrUnavailable,
		Unknown:    errors.Join(sharded.ErrUnavailable, structures.ErrOutcomeUnknown),
	} {
		if e := errorOf(err); e.Status != 503 || e.Outcome != want {
			t.Errorf("%v: %d %s", err, e.Status, e.Outcome)
		}
	}
}
