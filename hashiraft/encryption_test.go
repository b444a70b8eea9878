package hashiraft_test

import (
	"bytes"
	"errors"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/hashiraft"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
)

func TestEncryptedImport(t *testing.T) {
	ctx, cluster := modelrig.Start(t, 1)
	cc, id, old := cluster.Nodes[0], copycat.NamedID("s"), startOld(t, newLedger())
	ring := modelrig.Must(copycat.NewKeyring(1, bytes.Repeat([]byte{1}, 32)))(t)
	modelrig.Is(t, errors.Join(old.Apply([]byte("a=imported secret"), 0).Error(), old.Snapshot().Error()), nil)
	modelrig.Is(t, hashiraft.Import(ctx, modelrig.Must(copycat.Encrypted(cc, ring))(t), id, old.snapshots, old.logs), nil)
	modelrig.Is(t, modelrig.Err(hashiraft.Open(ctx, cc, id, newLedger())), copycat.ErrKeyMissing)

	fsm := newLedger()
	g := modelrig.Must(hashiraft.Open(ctx, cc, id, fsm, hashiraft.RequireImport(), hashiraft.WithKeyring(ring)))(t)
	modelrig.Is(t, g.Apply([]byte("b=applied secret"), 0).Error(), nil)
	modelrig.Equal(t, fsm.values(), map[string]string{"a": "imported secret", "b": "applied secret"})
	var backup bytes.Buffer
	modelrig.Must(copycat.Backup(ctx, cc, &backup, copycat.BackupOptions{}))(t)
	modelrig.Equal(t, bytes.Contains(backup.Bytes(), []byte("secret")), false)
}
