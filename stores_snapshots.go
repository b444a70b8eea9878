package copycat

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/datadir"
	"github.com/copycat-replication/copycat/internal/vfs"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/snapshot"
)

const (
	// ownerFile holds the ID of the node that a snapshot directory belongs to. The first release wrote none.
	ownerFile    = ".owner"
	maxOwnerFile = 4 << 10

	foreignRemedy = "nothing was removed: put this node's snapshots back, or replace the directory with an empty one to fetch them from other nodes"
)

func (n *node) snapshotDir() string { return path.Join(n.cfg.CopyCatDataDir, "snapshots") }

// snapshotOwner returns zero if the ownerFile is missing or malformed.
func (n *node) snapshotOwner() (id.Node, error) {
	data, err := vfs.ReadFile(n.env.fs, path.Join(n.snapshotDir(), ownerFile), maxOwnerFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return id.Node{}, err
	}
	if owner, err := id.ParseNode(strings.TrimSpace(string(data))); err == nil {
		return owner, nil
	}
	return id.Node{}, nil
}

// checkSnapshotOwner refuses a directory with another node's files, which this node would remove as unused.
func (n *node) checkSnapshotOwner() error {
	owner, err := n.snapshotOwner()
	if err != nil || owner.IsZero() || owner == n.dir.Identity().Node {
		return err
	}
	if names, err := datadir.Contents(n.env.fs, n.snapshotDir()); err != nil || len(names) == 0 {
		return err
	}
	return fmt.Errorf("%w: %s names node %s; %s", raftgroup.ErrForeignSnapshots, path.Join(n.snapshotDir(), ownerFile), owner, foreignRemedy)
}

// openSnapshots opens the snapshot store, compares it with the log, and marks it as this node's.
// empty says that it holds no file of any replica.
func (n *node) openSnapshots(empty bool) (err error) {
	n.snapshots, err = snapshot.OpenStore(snapshot.Options{FS: n.files, Dir: n.snapshotDir(), Reserve: n.wal.Reserve(), Yield: n.wal.Yield, Logger: n.log})
	if err != nil {
		return err
	}
	self := n.dir.Identity()
	switch mismatch := raftgroup.MatchSnapshots(n.wal, n.snapshots); {
	case errors.Is(mismatch, raftgroup.ErrForeignSnapshots):
		return fmt.Errorf("%s: %w; %s", n.snapshotDir(), mismatch, foreignRemedy)
	case errors.Is(mismatch, raftgroup.ErrSnapshotLost):
		// Replicas fetch their files from peers. A lone node would only write new ones onto an empty mount point.
		accept := path.Join(n.cfg.CopyCatDataDir, acceptLossFile)
		if accepted, err := n.env.fs.Exists(accept); empty && len(self.Peers) == 0 && !accepted {
			return errors.Join(err, fmt.Errorf("%s is empty: %w; put the files back, or create the file %s to start without those structures", n.snapshotDir(), mismatch, accept))
		}
	case mismatch != nil:
		return mismatch
	}
	if owner, err := n.snapshotOwner(); err != nil || owner == self.Node {
		return err
	}
	if err := n.keepUnclaimedSnapshots(); err != nil {
		return err
	}
	if err := datadir.WriteFile(n.files, n.snapshotDir(), ownerFile, []byte(self.NodeID+"\n")); !errors.Is(err, vfs.ErrNoSpace) {
		return err
	}
	return nil // a node starts on a full disk too, and a later start writes the file
}

// keepUnclaimedSnapshots renames what the host would remove from a directory without an owner. Such files
// may be another node's. A crash of the first release leaves them too, so they must not prevent a start.
func (n *node) keepUnclaimedSnapshots() error {
	locals, err := raftgroup.UnclaimedSnapshots(n.wal, n.snapshots)
	if err != nil || len(locals) == 0 {
		return err
	}
	for _, local := range locals {
		dir := path.Join(n.snapshotDir(), fmt.Sprintf("%016x", local))
		kept := dir + ".unclaimed"
		if err := n.files.Rename(dir, kept); err != nil {
			return fmt.Errorf("keep snapshots that belong to no replica here: %w", err)
		}
		n.log.Warn("snapshots belong to no replica here; remove them unless another node needs them", "dir", kept)
	}
	return n.files.SyncDir(n.snapshotDir())
}
