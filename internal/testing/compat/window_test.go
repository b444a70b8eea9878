//go:build system

package compat

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/internal/testing/compat/specimen"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/sharded"
)

// windowLevel is the feature level at which a shard remembers idempotency keys by time.
const windowLevel = 6

func shardLevel(cc copycat.CopyCat, store string, index int) uint32 {
	status, _ := cc.DataStructureStatus(copycat.NamedID(shardset.ShardName(store, uint32(index))))
	return status.FeatureLevel
}

func TestReleasedIdempotencyKeysGetTheWindow(t *testing.T) {
	forEachStructuresFixture(t, func(t *testing.T, fixture string) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		cc := startNode(t, unpack(t, fixture))
		defer cc.Shutdown()
		store := rig.Must(sharded.Open[specimen.Note](ctx, cc, "store"))(t)
		repeat := func(raised bool) {
			for _, label := range reported[specimen.Contents](t, fixture).Typed {
				result := rig.Must(store.Put(ctx, label, specimen.Note{Label: label, Part: 2}, sharded.WithIdempotencyKey(label)))(t)
				rig.Equal(t, result.Replayed, true)
				rig.Equal(t, shardLevel(cc, "store", result.Shard) == windowLevel, raised)
			}
		}
		repeat(writerOf(fixture).Level >= windowLevel)
		must(t, copycat.FinalizeUpgrade(ctx, cc))
		repeat(true)
		must(t, rig.Err(store.AddShard(ctx)))
		repeat(true)
	})
}

func TestWindowOfIdempotencyKeysAwaitsTheFinalUpgrade(t *testing.T) {
	runFrom(t, windowLevel-1, 2, func(t *testing.T, c *cluster) {
		ctx := t.Context()
		open := func(node int) *sharded.Store[int] {
			return rig.Must(sharded.Open[int](ctx, c.Node(node), "orders", sharded.WithShards(1), sharded.WithDeduplicationWindow(time.Hour)))(t)
		}
		repeat := func(s *sharded.Store[int], replayed bool) {
			t.Helper()
			for i := range 20 {
				rig.Equal(t, rig.Must(s.Put(ctx, strconv.Itoa(i), i, sharded.WithIdempotencyKey("place")))(t).Replayed, replayed)
			}
		}
		old := open(0)
		repeat(old, false)
		c.restartAt(build, 1)
		upgraded := open(1)
		rig.Is(t, upgraded.Grow(ctx, 2), nil)
		repeat(upgraded, true)
		repeat(old, true)

		// A level that was raised too early would keep the older build from serving.
		c.restartAt(build, 0)
		repeat(open(0), true)
		c.restartAt(windowLevel-1, 0, 1)
		repeat(open(0), true)

		c.restartAt(build, 0, 1)
		rig.Is(t, copycat.FinalizeUpgrade(ctx, c.Node(0)), nil)
		store := open(0)
		displaceIdempotencyKeys(ctx, t, store)
		rig.Is(t, store.Grow(ctx, 3), nil)
		rig.Equal(t, shardLevel(c.Node(0), "orders", 2), windowLevel) // by the move alone
		repeat(store, true)
	})
}
