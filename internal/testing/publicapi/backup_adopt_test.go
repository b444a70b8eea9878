package publicapi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/mirror"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/sharded"
)

// A map that commands have created and compacted has a base and a snapshot that no subscriber produced.
// Its restored copy continues another history, so unlike the created map it must not count from 1.
func TestRestoreOfAMapThatOnlyCommandsHaveUsed(t *testing.T) {
	configure := func(_ int, cfg *copycat.Config) { cfg.SnapshotEntries = 2 }
	virtual.Run(t, virtual.Options{Nodes: 1, Configure: configure}, func(t *testing.T, c *virtual.Cluster) {
		cc := c.Node(0)
		ctx, target := c.Operator(t.Context(), 0)
		node := &mirror.Node{Dir: target, Name: "m", ID: *copycat.NamedID("m"), Timeout: time.Minute, Create: "kv"}
		m := modelrig.Must(kv.Open[string](ctx, node, "m"))(t)
		for _, key := range []string{"a", "b", "c"} {
			modelrig.Must(m.Put(ctx, key, key))(t)
		}
		modelrig.Is(t, m.Close(ctx), nil)
		modelrig.Eventually(t, func() bool { g, _ := cc.DataStructureStatus(&node.ID); return g.Snapshot > 0 })

		var file bytes.Buffer
		modelrig.Must(copycat.Backup(ctx, cc, &file, copycat.BackupOptions{}))(t)
		restoreAs := func(name string) error {
			return modelrig.Err(copycat.RestoreStructure(ctx, cc, bytes.NewReader(file.Bytes()), copycat.NamedID(name), copycat.RestoreOptions{}))
		}
		modelrig.Is(t, restoreAs("m"), copycat.ErrExists)
		modelrig.Is(t, restoreAs("copy"), nil)
		restored := modelrig.Must(kv.Open[string](ctx, cc, "copy"))(t)
		modelrig.Equal(t, modelrig.Must(restored.Get(ctx, "c"))(t).Revision, 3)
		if next := modelrig.Must(restored.Put(ctx, "d", "d"))(t).Revision; next < uint64(c.Began().UnixMicro()) {
			t.Errorf("the restored map continues with revision %d", next)
		}
	})
}

// The node is cut off while it creates the shards, so it cannot delete them at once.
func TestFailedRestoreOfAStoreKeepsItsDeadline(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	virtual.Run(t, virtual.Options{Nodes: 3}, func(t *testing.T, c *virtual.Cluster) {
		ctx, cc := t.Context(), c.Node(0)
		store := modelrig.Must(sharded.Open[int](ctx, cc, "store", sharded.WithShards(8)))(t)
		modelrig.Must(store.Put(ctx, "key", 7))(t)
		modelrig.Is(t, store.Close(ctx), nil)
		var file bytes.Buffer
		modelrig.Must(copycat.Backup(ctx, cc, &file, copycat.BackupOptions{}))(t)
		restoreAs := func(ctx context.Context, name string) error {
			return modelrig.Err(copycat.RestoreStructure(ctx, cc, bytes.NewReader(file.Bytes()), copycat.NamedID(name), copycat.RestoreOptions{}))
		}
		count := func() int { return len(modelrig.Must(c.Node(1).DataStructures(ctx))(t)) }
		c.SetLatency(0, 1, 10*time.Millisecond)
		c.SetLatency(0, 2, 10*time.Millisecond)
		c.SetLatency(1, 2, 10*time.Millisecond)

		// interrupt reports whether the restore has failed for certain. It may also end with ErrOutcomeUnknown.
		interrupt := func(name string, after time.Duration) bool {
			before := count()
			restoring, cancel := context.WithCancel(ctx)
			result := make(chan error, 1)
			go func() { result <- restoreAs(restoring, name) }()
			for count() == before {
				time.Sleep(time.Millisecond)
			}
			time.Sleep(after)
			defer c.Isolate(0)()
			cancel()
			began := time.Now()
			err := <-result
			if took := time.Since(began); err == nil || took > 1500*time.Millisecond {
				t.Errorf("%v after its context has ended, the restore returns %v", took, err)
			}
			isCertain := !errors.Is(err, copycat.ErrOutcomeUnknown)
			if isCertain && !strings.Contains(fmt.Sprint(err), "still deleting") {
				t.Errorf("the error does not mention the shards: %v", err)
			}
			return isCertain
		}
		failures := 0
		for attempt := 0; failures < 2; attempt++ {
			if attempt == 40 {
				t.Fatal("every outcome was unknown")
			}
			before, name := count(), fmt.Sprint("copy", attempt)
			failed := interrupt(name, time.Duration(attempt%10)*7*time.Millisecond)
			if failed {
				failures++
			}
			retries := failed && failures == 2
			if retries { // the deletion that still runs must spare these shards
				modelrig.Is(t, restoreAs(ctx, name), nil)
				before += 9
			}
			time.Sleep(15 * time.Second)
			if failed {
				modelrig.Equal(t, count(), before)
			}
		}
	})
}
