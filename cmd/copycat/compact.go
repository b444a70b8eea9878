package main

import (
	"context"
	"fmt"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/internal/control/inquiry"
)

func compact(ctx context.Context, t *task) error {
	t.destructive()
	req := inquiry.Request{Op: inquiry.Trim}
	t.revisionFlag(&req, inquiry.TrimAt, "compact a map only through this `revision`; the default is the present one")
	s := snapshotter{t: t, dropOlder: true}
	if err := s.parse(ctx, "MAP", "Erases the deleted, overwritten and expired values of a map or a sharded store from its history and its replicas.\n"+
		"Copies remain in earlier backups, in the archive, and in WAL files until they are reused."); err != nil {
		return err
	}
	shown := display.Name(t.name)
	if err := t.confirm(ctx, "This erases the history of "+shown+". Watches and reads that need it will fail.", "compact"); err != nil {
		return err
	}
	t.freeing, t.raising = true, true
	if err := askKeys(ctx, t, req, func(inquiry.Row) error { return nil }); err != nil {
		return err
	}
	t.closeCopy(ctx) // the snapshot may need one of its own
	if err := s.run(ctx); err != nil {
		return fmt.Errorf("the history is compacted, but replicas keep older copies; repeat the command later: %w", err)
	}
	return emit(t, t.changed("compacted"), "compacted "+shown+"; copies remain in earlier backups, in the archive, and in WAL files until they are reused")
}
