package base

import (
	"context"
	"testing"

	"github.com/copycat-replication/copycat/internal/node"
)

// A handler that Shutdown has cancelled may return nil from work that it gave up. If that nil counted, the job would be lost.
func TestOnlyAHandlerThatCouldSeeTheExitIsInterrupted(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		looks       bool  // the handler asks its context
		callerEnds  error // the cause with which the caller's context ends first, if it does
		nodeExits   bool
		interrupted bool
	}{
		"nothing has ended":                  {looks: true},
		"it sees the node exit":              {looks: true, nodeExits: true, interrupted: true},
		"it ignores its context":             {nodeExits: true},
		"the program cancels it first":       {looks: true, callerEnds: context.Canceled, nodeExits: true},
		"the exit ends the caller's context": {callerEnds: node.ErrExiting, interrupted: true},
	} {
		caller, endCaller := context.WithCancelCause(t.Context())
		handlers, endHandlers := context.WithCancelCause(caller)
		consumer := &Consumer{caller: caller, Handlers: handlers}
		if ctx := consumer.ForHandler(handlers); c.looks {
			expect(t, ctx.Err(), nil)
		}
		if c.callerEnds != nil {
			endCaller(c.callerEnds)
		}
		if c.nodeExits {
			endHandlers(node.ErrExiting)
		}
		if got := consumer.IsInterrupted(); got != c.interrupted {
			t.Errorf("%s: interrupted is %t", name, got)
		}
		endHandlers(nil)
		endCaller(nil)
	}
}
