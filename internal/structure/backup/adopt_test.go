package backup_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/mirror"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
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
