//go:build system

package compat

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/eventlog"
	"github.com/copycat-replication/copycat/structures/sharded"
)

func awaitArchive(ctx context.Context, t *testing.T, cc copycat.CopyCat) {
	t.Helper()
	for since := time.Now(); ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
		if a := cc.Status().Archive; a != nil && a.Archiver != "" && a.Lag > 0 && a.Lag < time.Since(since) {
			return
		}
	}
	t.Fatal("the archive has not caught up")
}

// No structure shows that the cluster was final, because nothing has used the newest level yet.
func TestRestoreReopensNoUpgrade(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	cc, store := startNode(t, t.TempDir()), archive.Dir(t.TempDir())
	defer cc.Shutdown()
	rig.Must(eventlog.Open[string](ctx, cc, "l"))(t)
	ended := rig.Go(func() (struct{}, error) { return struct{}{}, archive.Run(ctx, cc, store, archive.Options{}) })
	awaitArchive(ctx, t, cc)
	var file bytes.Buffer
	rig.Must(copycat.Backup(ctx, cc, &file, copycat.BackupOptions{}))(t)
	cc.Shutdown()
	rig.Is(t, rig.Err(ended()), copycat.ErrClosed)

	moment := rig.Must(archive.Open(ctx, store, archive.Point{}))(t)
	for name, from := range map[string]io.Reader{"file": &file, "archive": moment} {
		dir := t.TempDir()
		rig.Must(copycat.Restore(ctx, from, dir, copycat.RestoreOptions{}))(t)
		cc := startNode(t, dir)
		defer cc.Shutdown()
		l := rig.Must(eventlog.Open[string](ctx, cc, "l"))(t)
		rig.Is(t, l.SetOffset(ctx, "c", eventlog.Oldest), nil)
		if u := cc.Status().Upgrade; u.Open || !consumersOf(ctx, t, dir, "l")["c"].Holds {
			t.Errorf("restored from the %s, the log drops unprocessed events: %+v", name, u)
		}
	}
	rig.Is(t, moment.Close(), nil)
}

// The structures are raised and compacted after the archive has copied them, so a restore replays the switch.
func TestArchiveKeepsTheNewDefaults(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	open := func(dir string) (copycat.CopyCat, *eventlog.Log[string], *sharded.Store[string]) {
		cc := startNode(t, dir)
		t.Cleanup(cc.Shutdown)
		return cc, rig.Must(eventlog.Open[string](ctx, cc, "l"))(t), rig.Must(sharded.Open[string](ctx, cc, "s", sharded.WithShards(1)))(t)
	}
	cc, l, s := open(t.TempDir())
	store := archive.Dir(t.TempDir())
	ended := rig.Go(func() (struct{}, error) { return struct{}{}, archive.Run(ctx, cc, store, archive.Options{}) })
	awaitArchive(ctx, t, cc)
	rig.Is(t, l.SetOffset(ctx, "c", eventlog.Oldest), nil)
	rig.Must(s.Put(ctx, "k", "v", sharded.WithIdempotencyKey("first")))(t)
	rig.Is(t, s.Compact(ctx), nil)
	awaitArchive(ctx, t, cc)
	cc.Shutdown()
	rig.Is(t, rig.Err(ended()), copycat.ErrClosed)

	dir, in := t.TempDir(), rig.Must(archive.Open(ctx, store, archive.Point{}))(t)
	rig.Is(t, errors.Join(rig.Err(copycat.Restore(ctx, in, dir, copycat.RestoreOptions{})), in.Close()), nil)
	cc, _, s = open(dir)
	rig.Equal(t, consumersOf(ctx, t, dir, "l")["c"].Holds, true)
	rig.Eventually(t, func() bool { return shardLevel(cc, "s", 0) == windowLevel })
	rig.Equal(t, rig.Must(s.Put(ctx, "k", "v", sharded.WithIdempotencyKey("first")))(t).Replayed, true)
}
