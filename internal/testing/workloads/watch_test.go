//go:build system

package workloads

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/netproxy"
	"github.com/copycat-replication/copycat/structures/kv"
)

const (
	watchHistory = 50
	largeChange  = 10 * watchHistory
)

type watchOp struct {
	Do     string
	Prefix string
	From   uint64
	Events int // to write, or to wait for
}

type watchAnswer struct {
	Events   int
	Revision uint64
	NoQuorum bool
}

// watchHandle has a map and the watcher that "begin" has created.
type watchHandle struct {
	*kv.Map[int]
	watcher *kv.Watcher[int]
}

var watchWorkload = workload[*watchHandle, watchOp, watchAnswer]{
	name: "watch",
	open: func(ctx context.Context, cc copycat.CopyCat, name string) (*watchHandle, error) {
		m, err := kv.Open[int](ctx, cc, name)
		if err != nil {
			return nil, err
		}
		return &watchHandle{Map: m}, m.SetHistory(ctx, watchHistory, 1<<20)
	},
	do: func(ctx context.Context, h *watchHandle, q watchOp) (a watchAnswer, err error) {
		switch q.Do {
		case "write":
			batch := h.Batch()
			for i := range q.Events {
				batch.Put(fmt.Sprint(q.Prefix, i), i)
			}
			a.Revision, err = batch.Commit(ctx)
		case "begin":
			h.watcher = h.Watcher(kv.Prefix(q.Prefix), q.From)
		case "watch":
			for _, err = range h.watcher.Events(copycat.RequireQuorum(ctx)) {
				if err != nil {
					break
				}
				if a.Events++; a.Events == q.Events {
					break
				}
			}
			if a.Revision, a.NoQuorum = h.watcher.Revision(), errors.Is(err, copycat.ErrNoQuorum); a.NoQuorum {
				err = nil
			}
		}
		return a, err
	},
}

// A watcher gets a change that is larger than the history, learns that its node is cut off, and continues on
// another node although its last event has been compacted.
func TestWatchMovesOffAPartitionedNode(t *testing.T) {
	c := start(t, watchWorkload)
	victim := c.Nodes[c.Random.IntN(len(c.Nodes))]
	watcher, other := c.connect(victim), c.connect(c.Others(victim)[0])
	watcher.must(watchOp{Do: "begin", Prefix: "watched/"})
	other.must(watchOp{Do: "write", Prefix: "watched/", Events: largeChange})
	other.must(watchOp{Do: "write", Prefix: "other/", Events: largeChange})
	last := watcher.must(watchOp{Do: "write", Prefix: "other/", Events: 1}).Revision

	c.Net.Isolate(netproxy.Node(victim.Number))
	defer c.Net.Heal()
	if got, want := watcher.must(watchOp{Do: "watch"}), (watchAnswer{largeChange, last, true}); got != want {
		t.Fatalf("on the partitioned node: got %+v, want %+v", got, want)
	}
	missed := other.must(watchOp{Do: "write", Prefix: "watched/", Events: 3}).Revision
	other.must(watchOp{Do: "begin", Prefix: "watched/", From: last + 1})
	if got, want := other.must(watchOp{Do: "watch", Events: 3}), (watchAnswer{3, missed, false}); got != want {
		t.Fatalf("on another node: got %+v, want %+v", got, want)
	}
}
