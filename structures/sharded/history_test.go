package sharded

import (
	"bytes"
	"context"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures"
)

// expectHistory checks the limits in every copy of every shard that the stores hold.
func expectHistory(t *testing.T, want kvpb.Retention, stores ...*Store[string]) {
	t.Helper()
	modelrig.Eventually(t, func() bool {
		seen := map[int]bool{}
		for _, s := range stores {
			for i := range s.host.replicas {
				if r := s.host.replicas[i].Load(); r != nil {
					modelrig.Is(t, r.handle.View(func() { modelrig.Equal(t, *r.state.HistoryLimits(), want) }), nil)
					seen[i] = true
				}
			}
		}
		return len(seen) == int(stores[0].router.settled())
	})
}

func TestHistoryLimitsStayWithTheStore(t *testing.T) {
	want := kvpb.Retention{Events: 5, Bytes: 1000}
	simulate(t, 2, 1, func(t *testing.T, c *cluster) {
		w := c.watch(0, "", "")
		start := w.Cursor()
		w.Close()
		entries := c.fill(0, 30)
		modelrig.Is(t, modelrig.Err(c.stores[0].Watch(c.ctx, "", start)), ErrCompacted)

		modelrig.Is(t, c.stores[0].Close(c.ctx), nil)
		for node, opts := range [][]Option{nil, {WithHistory(7, 7)}} {
			c.opts = opts
			modelrig.Is(t, c.open(node), nil)
			modelrig.Must(c.stores[node].AddShard(c.ctx))(t)
			c.settle(0, node+1)
			expectHistory(t, want, c.stores[:node+1]...)
		}
		modelrig.Equal(t, c.list(1, ""), entries)

		var backup bytes.Buffer
		modelrig.Must(copycat.Backup(c.ctx, c.Nodes[0], &backup, copycat.BackupOptions{}))(t)
		modelrig.Must(copycat.RestoreStructure(c.ctx, c.Nodes[0], &backup, copycat.NamedID("copy"), copycat.RestoreOptions{}))(t)
		restored := modelrig.Must(Open[string](c.ctx, c.Nodes[0], "copy"))(t)
		modelrig.Must(restored.AddShard(c.ctx))(t)
		expectHistory(t, want, restored)
	}, WithShards(2), WithHistory(5, 1000))
}

// The creator closes at once, and the next server has no option.
func TestOpenStoresTheHistoryLimits(t *testing.T) {
	modelrig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *modelrig.Cluster) {
		ring := modelrig.Must(copycat.NewKeyring(1, bytes.Repeat([]byte("0123456789abcdef"), 2)))(t)
		for name, option := range map[string]Option{"plain": WithShards(4), "encrypted": WithKeyring(ring)} {
			creator := modelrig.Must(Open[string](ctx, c.Nodes[0], name, option, WithShards(4), WithHistory(5, 1000)))(t)
			modelrig.Is(t, creator.Close(ctx), nil)
			expectHistory(t, kvpb.Retention{Events: 5, Bytes: 1000}, modelrig.Must(Open[string](ctx, c.Nodes[0], name, option))(t))
		}
	})
}

func TestHistoryOptionLeavesAnExistingStoreAlone(t *testing.T) {
	simulate(t, 1, 1, func(t *testing.T, c *cluster) {
		modelrig.Is(t, c.stores[0].Close(c.ctx), nil)
		c.opts = []Option{WithHistory(5, 1000)}
		modelrig.Is(t, c.open(0), nil)
		modelrig.Must(c.stores[0].AddShard(c.ctx))(t)
		expectHistory(t, kvpb.Retention{Events: 32_768, Bytes: 16 << 20}, c.stores[0])
	}, WithShards(1))
}

func TestHistoryLimitsMustBePositive(t *testing.T) {
	for _, option := range []Option{WithHistory(0, 1), WithHistory(1, 0), WithHistory(-1, 1), WithHistory(1, -1)} {
		modelrig.Is(t, modelrig.Err(newOptions([]Option{option})), structures.ErrInvalid)
	}
}
