package main

import (
	"context"
	"path/filepath"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/sharded"
)

func TestBackupAndRestoreOfAShardedStore(t *testing.T) {
	t.Parallel()
	const released = "../../internal/testing/compat/testdata/2634e33e"
	cfg, file := config(t, "berlin"), filepath.Join(t.TempDir(), "one")
	cc, dir := start(t, cfg), cfg.CopyCatDataDir
	expectCommand(t, "", 1, "shard 2 of 3 is missing", "restore", "-verify", released+"-growing.backup")
	expectCommand(t, "", 0, "verified 3 structures", "restore", "-verify", "-allow-incomplete", released+"-growing.backup")
	expectCommand(t, "", 1, "which shards", "restore", "-verify", "-structure", copycat.NamedID("b").String(), released+"-stores.backup")
	expectCommand(t, "", 0, "verified 4 structures", "restore", "-verify", "-store", "a", "-structure", copycat.NamedID("b").String(), released+"-stores.backup")
	expectCommand(t, "", 0, "restored 4 structures", "restore", "-structure", "name:b", "-as", "name:b", released+"-stores.backup", dir)
	expectCommand(t, "", 0, "backed up 4 structures", "backup", "-structure", "name:b", dir, file)
	expectCommand(t, "", 0, "restored 4 structures", "restore", "-as", "name:copy", file, dir)
	s := modelrig.Must(sharded.Open[string](t.Context(), cc, "copy"))(t)
	defer func() { modelrig.Is(t, s.Close(context.Background()), nil) }()
	modelrig.Equal(t, len(modelrig.Must(s.List(t.Context(), sharded.Query{}))(t).Entries), 20)
}
