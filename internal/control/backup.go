package control

import (
	"context"
	"io"
	"time"

	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/structure/backup"
)

func backupRoutes(n *Node) []nodestatus.Route {
	return []nodestatus.Route{
		nodestatus.Backup.Route(n.backUp), nodestatus.Restore.Route(n.restore), nodestatus.Replace.Route(n.replace),
		nodestatus.RecordBackup.Route(func(_ context.Context, began time.Time) (struct{}, error) { return struct{}{}, n.RecordBackup(began) }),
		nodestatus.EndArchive.Route(func(ctx context.Context, _ struct{}) (struct{}, error) { return struct{}{}, n.Archiving().End(ctx) }),
		nodestatus.AwaitArchived.Route(func(ctx context.Context, _ struct{}) (bool, error) { return n.Archiving().AwaitCurrent(ctx) }),
	}
}

// backUp answers copycat backup. The command reports success itself, once its file is durable.
func (n *Node) backUp(ctx context.Context, req nodestatus.BackupRequest, _ io.Reader, w io.Writer) error {
	_, err := n.Backup(ctx, w, backup.Options{
		Structures: req.Structures, Exclude: req.Exclude, QuorumTimeout: req.QuorumTimeout, Names: req.Names, AllowIncomplete: req.AllowIncomplete,
	}, false)
	return err
}

// restore answers copycat restore -as.
func (n *Node) restore(ctx context.Context, req nodestatus.RestoreRequest, r io.Reader, _ io.Writer) error {
	_, err := n.RestoreStructure(ctx, r, &req.As, backup.RestoreOptions{Structures: req.Structures, Names: req.Names, AllowIncomplete: req.AllowIncomplete})
	return err
}

// replace answers copycat restore -replace.
func (n *Node) replace(ctx context.Context, req nodestatus.RestoreRequest, r io.Reader, answer io.Writer) error {
	info, err := n.ReplaceStructure(ctx, r, &req.As, backup.RestoreOptions{Structures: req.Structures, Names: req.Names, AllowFewerVoters: req.AllowFewerVoters}, nil)
	if err == nil && info.Shortfall != "" {
		_, err = io.WriteString(answer, info.Shortfall)
	}
	return err
}
