package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/internal/control/inquiry"
)

const (
	remainingCopies = "in earlier backups, in the archive, and on nodes that are down until they return and you compact again"
	// maxDownShown bounds the nodes in the text, because many pods may have stopped.
	maxDownShown = 10
)

// compacted is the JSON output of copycat compact.
type compacted struct {
	changed
	DownNodes []string `json:"down_nodes,omitempty"`
}

func compact(ctx context.Context, t *task) error {
	t.destructive()
	req := inquiry.Request{Op: inquiry.Trim}
	t.revisionFlag(&req, inquiry.TrimAt, "compact a map only through this `revision`; the default is the present one")
	s := snapshotter{t: t, dropOlder: true}
	if err := s.parse(ctx, "MAP", "Erases the deleted, overwritten and expired values of a map or a sharded store from its history and its replicas.\n"+
		"Copies remain "+remainingCopies+"."); err != nil {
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
	report, err := s.run(ctx)
	if err != nil {
		return fmt.Errorf("the history is compacted, but replicas keep older copies; repeat the command later: %w", err)
	}
	return emit(t, compacted{t.changed("compacted"), report.Down}, "compacted "+shown+"; copies remain "+remainingCopies+describeDown(report.Down))
}

// describeDown returns a line that names the nodes that are down, or "".
func describeDown(nodes []string) string {
	if len(nodes) == 0 {
		return ""
	}
	text := "\ndown now: " + display.Printable(strings.Join(nodes[:min(len(nodes), maxDownShown)], ", "))
	if more := len(nodes) - maxDownShown; more > 0 {
		text += fmt.Sprintf(", and %d more", more)
	}
	return text
}
