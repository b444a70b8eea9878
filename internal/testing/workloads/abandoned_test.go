//go:build system

package workloads

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/kv"
)

// hastyPut creates a key. Its first attempt gives up after Patience.
type hastyPut struct {
	Key      string
	Patience time.Duration
}

type hastyAnswer struct {
	GaveUp  bool
	Version uint64 // the number of puts that the key has had
}

// readBeforeRetryWorkload retries as the manual says.
var readBeforeRetryWorkload = workload[*kv.Map[int], hastyPut, hastyAnswer]{
	name: "read-before-retry",
	open: func(ctx context.Context, cc copycat.CopyCat, name string) (*kv.Map[int], error) {
		return kv.Open[int](ctx, cc, name)
	},
	do: func(ctx context.Context, m *kv.Map[int], q hastyPut) (a hastyAnswer, _ error) {
		brief, cancel := context.WithTimeout(ctx, q.Patience)
		defer cancel()
		_, err := m.Put(brief, q.Key, 0)
		a.GaveUp = errors.Is(err, structures.ErrOutcomeUnknown)
		for {
			e, err := m.Get(ctx, q.Key)
			if !errors.Is(err, kv.ErrNotFound) {
				a.Version = e.Version
				return a, err
			}
			_, _ = m.Put(ctx, q.Key, 0) // the next read tells
		}
	},
}

func TestReadBeforeRetryWritesOnce(t *testing.T) {
	c := start(t, readBeforeRetryWorkload)
	c.run(func(c *client[hastyPut, hastyAnswer]) bool {
		_, ok := c.call(hastyPut{fmt.Sprint(c.unique()), time.Microsecond << c.random.IntN(20)})
		return ok
	})
	gaveUp := 0
	for _, op := range c.history {
		if op.Outcome == succeeded && op.Answer.Version != 1 {
			t.Errorf("%+v", op)
		}
		if op.Answer.GaveUp {
			gaveUp++
		}
	}
	if t.Logf("%d callers gave up", gaveUp); gaveUp == 0 {
		t.Error("no outcome was unknown")
	}
}
