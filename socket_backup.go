package copycat

import (
	"context"
	"io"

	"github.com/copycat-replication/copycat/internal/backup"
	"github.com/copycat-replication/copycat/internal/fault"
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

func (n *node) backupNode() backup.Node {
	return backup.Node{
		Cluster: n.dir.Identity().Cluster, Host: n.host.Load(), Catalog: n.catalog.Load(), Log: n.log,
		Gossiped: n.gossip.Load().Structures, CheckID: n.named, CheckVoter: n.checkVoter, Explain: n.explain,
	}
}

func (n *node) checkVoter() error {
	switch {
	case n.cfg.NonVoting:
		return fault.Config("a NonVoting node cannot hold the first replica: restore through another node")
	case n.leaving.Load():
		return ErrLeaving
	}
	return nil
}
