//go:build system

package integration

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
)

// digestOnly has no other optional method, so it needs no feature level until it returns a digest.
type digestOnly struct {
	copycat.StateMachine
	digest []byte
}

func (d digestOnly) StateDigest() []byte { return d.digest }

func TestDivergenceCondition(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		cfg := testConfig(t, "dc1")
		cfg.SnapshotEntries = 4
		cc := start(t, cfg)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var wrong *copycat.Subscription
		for _, digest := range [][]byte{nil, {1}, {1}, {2}} {
			var err error
			if wrong, err = cc.Subscribe(copycat.NamedID("words"), digestOnly{&wordList{}, digest}); err == nil {
				_, err = wrong.Propose(ctx, []byte("a"))
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		reported := func(s copycat.Status) bool {
			return slices.ContainsFunc(s.Conditions, func(c copycat.Condition) bool {
				e, ok := errors.AsType[*copycat.DivergenceError](c.Cause)
				return ok && c.Kind == copycat.ConditionDiverged && c.Severity == copycat.SeverityCritical && slices.Equal(e.Outvoted, []string{s.NodeID})
			})
		}
		waitStatus(t, cc, "the condition", reported)
		if err := wrong.Unsubscribe(ctx); err != nil {
			t.Fatal(err)
		}
		waitStatus(t, cc, "the condition to clear", func(s copycat.Status) bool { return !reported(s) })
	})
}
