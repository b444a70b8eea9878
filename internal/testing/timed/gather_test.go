//go:build system

package timed_test

import (
	"sync"
	"testing"
	"time"
)

// The caller of a hidden change is not about to return, so the next change must not wait for it.
func TestWriteDoesNotWaitForHiddenChange(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		const delay = 20 * time.Millisecond
		k := c.delayed(delay)[0]
		alone := took(func() { k.after(0) })
		var first sync.WaitGroup
		defer first.Wait()
		first.Go(func() { k.after(0) })
		time.Sleep(alone - delay/2) // virtual
		if second := took(func() { k.after(0) }); second > alone+delay/50 {
			t.Errorf("a write took %s behind a hidden change, and %s alone", second, alone)
		}
	})
}
