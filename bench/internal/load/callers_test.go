//go:build system

package load

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// blocking applies each call on all nodes after a millisecond.
type blocking struct {
	System
	load *Load
	lose uint64 // the sequence number that node 2 misses
	mu   sync.Mutex
}

func (b *blocking) Call(_ context.Context, _, structure int, p []byte) error {
	time.Sleep(time.Millisecond)
	b.mu.Lock()
	defer b.mu.Unlock()
	for n := range b.load.plan.Nodes {
		if n != 2 || binary.LittleEndian.Uint64(p)&sequenceMask != b.lose {
			b.load.Consumer(n, structure).Applied(p)
		}
	}
	return nil
}

func TestBlockingCallers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		plan := testPlan()
		plan.Blocking = true
		for _, c := range []struct {
			leaders           []int
			lose, ops, broken uint64
		}{{[]int{1, 1}, 0, 2000, 0}, {[]int{1, 1}, 7, 2000, 2}, {[]int{0, 1}, 0, 1000, 0}, {[]int{0, 2}, 0, 0, 0}} {
			l := New(plan)
			l.ShareOf(1, c.leaders)
			if err := l.Run(t.Context(), &blocking{load: l, lose: c.lose}, Hooks{}); err != nil {
				t.Fatal(err)
			}
			if o := l.Outcome(); o.Ops != c.ops || o.Errors() != c.broken || o.Ops > 0 && o.Slowest != time.Millisecond {
				t.Errorf("%+v: %+v", c, o)
			}
		}
		if err := New(plan).Run(t.Context(), &echo{}, Hooks{}); !errors.Is(err, ErrUnsupported) {
			t.Errorf("a system without a blocking call: %v", err)
		}
	})
}
