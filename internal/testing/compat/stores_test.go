//go:build system

package compat

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/sharded"
)

// storesBackup reads a file that testdata/stores has written. Its shard maps do not record their names.
func storesBackup(t *testing.T, name string) *bytes.Reader {
	return bytes.NewReader(modelrig.Must(os.ReadFile("testdata/2634e33e-" + name + ".backup"))(t))
}

func only(name string) []copycat.ID { return []copycat.ID{*copycat.NamedID(name)} }

func restored(t *testing.T, backup io.Reader, opt copycat.RestoreOptions) copycat.CopyCat {
	return copycattest.StartCluster(t, 1, func(cfg *copycat.Config) {
		modelrig.Must(copycat.Restore(t.Context(), backup, cfg.CopyCatDataDir, opt))(t)
	}).Nodes[0]
}

func expectStore(t *testing.T, cc copycat.CopyCat, name, original string) {
	t.Helper()
	s := modelrig.Must(sharded.Open[string](t.Context(), cc, name, sharded.WithShards(0)))(t)
	defer func() { modelrig.Is(t, s.Close(context.Background()), nil) }()
	for i := range 20 {
		e, _, err := s.Get(t.Context(), fmt.Sprint(i), copycat.Linearizable)
		modelrig.Is(t, err, nil)
		modelrig.Equal(t, e.Value, original)
	}
}

func countGroups(t *testing.T, cc copycat.CopyCat) int {
	return len(modelrig.Must(cc.DataStructures(t.Context()))(t))
}

func TestReleaseBackupOfAGrowingStore(t *testing.T) {
	t.Parallel()
	for _, opt := range []copycat.RestoreOptions{{}, {Names: []string{"a"}}, {Structures: only("a")}} {
		modelrig.Is(t, modelrig.Err(copycat.VerifyBackup(t.Context(), storesBackup(t, "growing"), opt)), copycat.ErrBackupIncomplete)
		modelrig.Is(t, modelrig.Err(copycat.Restore(t.Context(), storesBackup(t, "growing"), t.TempDir(), opt)), copycat.ErrBackupIncomplete)
	}
	cc := restored(t, storesBackup(t, "growing"), copycat.RestoreOptions{AllowIncomplete: true})
	s := modelrig.Must(sharded.Open[string](t.Context(), cc, "a"))(t)
	defer func() { modelrig.Is(t, s.Close(context.Background()), nil) }()
	page, err := s.List(t.Context(), sharded.Query{})
	modelrig.Is(t, err, sharded.ErrInconsistent)
	modelrig.Equal(t, len(page.Entries) > 0 && len(page.Entries) < 20, true)
}

func TestReleaseBackupOfStores(t *testing.T) {
	t.Parallel()
	ctx, cc := t.Context(), copycattest.StartCluster(t, 1).Nodes[0]
	modelrig.Equal(t, len(modelrig.Must(copycat.VerifyBackup(ctx, storesBackup(t, "stores"), copycat.RestoreOptions{}))(t).Structures), 11)
	restore := func(name, as string, names ...string) error {
		return modelrig.Err(copycat.RestoreStructure(ctx, cc, storesBackup(t, "stores"), copycat.NamedID(as), copycat.RestoreOptions{Structures: only(name), Names: names}))
	}
	modelrig.Is(t, restore("a", "copy"), copycat.ErrUnknownShards) // b has as many
	modelrig.Equal(t, countGroups(t, cc), 0)
	modelrig.Is(t, restore("a", "copy", "a"), nil)
	modelrig.Is(t, restore("c", "c2"), nil)
	modelrig.Is(t, restore("c", "c"), nil)
	for name, original := range map[string]string{"copy": "a", "c2": "c", "c": "c"} {
		expectStore(t, cc, name, original)
	}
	expectStore(t, restored(t, storesBackup(t, "stores"), copycat.RestoreOptions{Structures: only("b"), Names: []string{"b"}}), "b", "b")
}

func TestReleaseStoresThatWereNotOpenedAgain(t *testing.T) {
	t.Parallel()
	ctx, cc := t.Context(), restored(t, storesBackup(t, "stores"), copycat.RestoreOptions{})
	backUp := func(opt copycat.BackupOptions, groups int) *bytes.Buffer {
		t.Helper()
		var file bytes.Buffer
		modelrig.Equal(t, len(modelrig.Must(copycat.Backup(ctx, cc, &file, opt))(t).Structures), groups)
		return &file
	}
	backUp(copycat.BackupOptions{}, 11)
	backUp(copycat.BackupOptions{Structures: only("a"), Names: []string{"a"}}, 4)
	expectStore(t, restored(t, backUp(copycat.BackupOptions{Structures: only("c")}, 3), copycat.RestoreOptions{}), "c", "c")
	mapAlone := backUp(copycat.BackupOptions{Structures: only("c"), AllowIncomplete: true}, 1)
	modelrig.Is(t, modelrig.Err(copycat.VerifyBackup(ctx, mapAlone, copycat.RestoreOptions{})), copycat.ErrBackupIncomplete)

	modelrig.Is(t, cc.DeleteDataStructure(ctx, copycat.NamedID("c")), nil)
	modelrig.Is(t, cc.DeleteDataStructure(ctx, copycat.NamedID("a")), copycat.ErrUnknownShards)
	modelrig.Equal(t, countGroups(t, cc), 8)
	expectStore(t, cc, "b", "b") // which leaves only one store for the other three shards
	modelrig.Is(t, cc.DeleteDataStructure(ctx, copycat.NamedID("a")), nil)
	modelrig.Equal(t, countGroups(t, cc), 4)
	expectStore(t, cc, "b", "b")
}
