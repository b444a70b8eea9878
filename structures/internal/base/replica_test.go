package base

import (
	"context"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
)

func TestReadEndsWithItsContextBesideALongChange(t *testing.T) {
	t.Parallel()
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		h := open(t, c.Node(0), counter, nil)
		forASecond := func() context.Context {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			t.Cleanup(cancel)
			return ctx
		}
		read := func() { t.Error("a read has run beside a change") }
		h.update(func() error {
			go func() { _, _ = h.Propose(t.Context(), one) }() // a linearizable read waits for it
			time.Sleep(time.Second)
			for _, level := range []copycat.ReadLevel{copycat.LocalRead, copycat.Linearizable} {
				expect(t, h.Read(forASecond(), []copycat.ReadLevel{level}, read), context.DeadlineExceeded)
			}
			expect(t, h.Clone(forASecond(), read), context.DeadlineExceeded)
			return nil
		})
		increment(t, h, 2)
	})
}
