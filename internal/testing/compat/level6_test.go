//go:build system

package compat

import (
	"context"
	"maps"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/eventlog"
	"github.com/copycat-replication/copycat/structures/sharded"
)

// level6Contents is what testdata/level6 has printed.
type level6Contents struct {
	Holds  map[string]map[string]bool // by log and consumer
	Stores []string
}

// forEachLevel6Node runs a test on a node with each release's directory, and on one that is restored from its backup.
func forEachLevel6Node(t *testing.T, test func(ctx context.Context, t *testing.T, cc copycat.CopyCat, dir string, stored level6Contents)) {
	forEachFixture(t, "0.14", "-level6", func(t *testing.T, fixture string) {
		stored := reported[level6Contents](t, fixture)
		if len(stored.Holds) == 0 || len(stored.Stores) == 0 {
			t.Fatalf("the manifest is incomplete: %+v", stored)
		}
		for name, dir := range map[string]string{"directory": unpack(t, fixture), "backup": restoreFixture(t, fixture)} {
			t.Run(name, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
				defer cancel()
				cc := startNode(t, dir)
				defer cc.Shutdown()
				test(ctx, t, cc, dir, stored)
			})
		}
	})
}

func TestReleasedLogsKeepTheirPolicy(t *testing.T) {
	forEachLevel6Node(t, func(ctx context.Context, t *testing.T, cc copycat.CopyCat, dir string, stored level6Contents) {
		for name, want := range stored.Holds {
			l := rig.Must(eventlog.Open[string](ctx, cc, name))(t)
			rig.Must(l.Append(ctx, "after the upgrade"))(t)
			holds := make(map[string]bool)
			for consumer, c := range consumersOf(ctx, t, dir, name) {
				holds[consumer] = c.Holds
			}
			if !maps.Equal(holds, want) {
				t.Errorf("the log %q waits for %v, want %v", name, holds, want)
			}
		}
	})
}

// Once newer keys have displaced the release's keys, only a stored window keeps one.
func TestReleasedIdempotencyKeysKeepTheirWindow(t *testing.T) {
	long.Medium(t)
	forEachLevel6Node(t, func(ctx context.Context, t *testing.T, cc copycat.CopyCat, _ string, stored level6Contents) {
		for _, name := range stored.Stores {
			store := rig.Must(sharded.Open[int](ctx, cc, name))(t)
			isRemembered := func(key string) bool {
				return rig.Must(store.Put(ctx, key, 1, sharded.WithIdempotencyKey(key)))(t).Replayed
			}
			rig.Equal(t, isRemembered("short"), true)
			displaceIdempotencyKeys(ctx, t, store)
			rig.Equal(t, isRemembered("long"), true)
			rig.Eventually(t, func() bool { return !isRemembered("short") }) // its window ends within a second of log time
		}
	})
}

// displaceIdempotencyKeys writes as many keys to the shard of the tag 0 as a shard remembers without a window.
func displaceIdempotencyKeys(ctx context.Context, t *testing.T, store *sharded.Store[int]) {
	var writers errgroup.Group
	for writer := range 256 {
		writers.Go(func() (err error) {
			for i := 0; i < 256 && err == nil; i++ {
				_, err = store.Delete(ctx, "{0}absent", sharded.WithIdempotencyKey(strconv.Itoa(writer<<8+i)))
			}
			return err
		})
	}
	rig.Is(t, writers.Wait(), nil)
}
