package hashiraft

import (
	"context"
	"slices"
)

// Resignation returns the change that ends a term.
func Resignation() []byte { return slices.Clone(resignation) }

// PauseCommands stops each later command of l between its check of the term and its proposal, until resume is closed.
// As in a process that was paused, the command then has not been canceled yet.
func PauseCommands(l *Leader, resume <-chan struct{}) {
	l.inFlight = pausedContext{context.Background(), resume}
}

type pausedContext struct {
	context.Context
	resume <-chan struct{}
}

// Done is called when a context is derived from this one.
func (c pausedContext) Done() <-chan struct{} {
	<-c.resume
	return nil
}
