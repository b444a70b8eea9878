package copycat

import (
	"context"
	"io"

	"github.com/copycat-replication/copycat/internal/nodestatus"
)

// serveBackup answers copycat backup.
func (n *node) serveBackup(ctx context.Context, req nodestatus.BackupRequest, w io.Writer) error {
	_, err := Backup(ctx, n, w, BackupOptions{Structures: req.Structures, Exclude: req.Exclude, QuorumTimeout: req.QuorumTimeout})
	return err
}

// serveRestore answers copycat restore -as.
func (n *node) serveRestore(ctx context.Context, req nodestatus.RestoreRequest, r io.Reader) error {
	_, err := RestoreStructure(ctx, n, r, &req.As, RestoreOptions{Structures: req.Structures})
	return err
}
