// Package late has a context whose timer fires late, as on a busy machine.
package late

import (
	"context"
	"testing"
	"time"
)

const delay = 20 * time.Millisecond

// Context returns a context that ends a moment after its deadline, so that a socket with that deadline times out first.
func Context(t *testing.T, timeout time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), timeout+delay)
	t.Cleanup(cancel)
	return lateContext{ctx}
}

type lateContext struct{ context.Context }

// Deadline implements context.Context.
func (c lateContext) Deadline() (time.Time, bool) {
	end, isSet := c.Context.Deadline()
	return end.Add(-delay), isSet
}
