package kv

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

func TestPurgeTrimsTheHistory(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	const keys, valueBytes = 48, 64 << 10
	for name, test := range map[string]struct {
		limit   int // of the history in bytes; 0: the default
		oneCall bool
		trimmed bool
	}{
		"one revision above the limit": {limit: 2 << 20, oneCall: true, trimmed: true},
		"key by key":                   {trimmed: true},
		"within a chosen limit":        {limit: 32 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, cluster := t.Context(), copycattest.StartCluster(t, 1)
			m := open[[]byte](t, cluster.Nodes[0])
			if test.limit > 0 {
				check(t, m.SetHistory(ctx, 1000, test.limit))
			}
			for i := range keys {
				check(t, errorOf(m.Put(ctx, fmt.Sprint(i), bytes.Repeat([]byte{1}, valueBytes))))
			}
			if test.oneCall {
				check(t, errorOf(m.DeleteRange(ctx, Span{})))
			}
			for i := range keys {
				check(t, errorOf(m.Delete(ctx, fmt.Sprint(i))))
			}
			equal(t, len(take(t, m.Watch(ctx, Span{}, keys+1), keys)), keys)
			var surplus, revision uint64
			check(t, m.handle.View(func() { surplus, revision = m.state.Surplus(), m.state.Revision }))
			if equal(t, surplus != 0, test.trimmed); !test.trimmed {
				return
			}

			// A later process trims at once.
			check(t, m.Close(ctx))
			cluster.AdvanceTime(time.Minute)
			m = open[[]byte](t, cluster.Nodes[0])
			check(t, m.handle.Wait(ctx, func() bool { return m.state.Size() < 1<<20+keys*100 }))
			for _, err := range m.Watch(ctx, Span{}, keys+1) {
				compacted, ok := errors.AsType[*CompactedError](err)
				if !ok || compacted.Oldest > revision+1 {
					t.Fatalf("a watch of the purge got %v", err)
				}
			}
			check(t, errorOf(m.Put(ctx, "later", nil)))
			equal(t, take(t, m.Watch(ctx, Span{}, revision+1), 1)[0].Key, "later")
		})
	}
}
