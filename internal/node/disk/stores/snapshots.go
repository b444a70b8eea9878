package stores

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/vfs"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/snapshot"
)

const (
	// OwnerFile holds the ID of the node that a snapshot directory belongs to. The first release wrote none.
	OwnerFile    = ".owner"
	maxOwnerFile = 4 << 10

	foreignRemedy = "nothing was removed: put this node's snapshots back, or replace the directory with an empty one to fetch them from other nodes"
)

func (s *Stores) snapshotDir() string { return path.Join(s.Path, "snapshots") }

// snapshotOwner returns zero if the OwnerFile is missing or malformed.
func (s *Stores) snapshotOwner() (id.Node, error) {
	data, err := vfs.ReadFile(s.FS, path.Join(s.snapshotDir(), OwnerFile), maxOwnerFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return id.Node{}, err
	}
	if owner, err := id.ParseNode(strings.TrimSpace(string(data))); err == nil {
		return owner, nil
	}
	return id.Node{}, nil
}

// checkSnapshotOwner refuses a directory with another node's files, which this node would remove as unused.
func (s *Stores) checkSnapshotOwner() error {
	owner, err := s.snapshotOwner()
	if err != nil || owner.IsZero() || owner == s.Dir.Identity().Node {
		return err
	}
	if names, err := datadir.Contents(s.FS, s.snapshotDir()); err != nil || len(names) == 0 {
		return err
	}
	return fmt.Errorf("%w: %s names node %s; %s", api.ErrForeignSnapshots, path.Join(s.snapshotDir(), OwnerFile), owner, foreignRemedy)
}

// openSnapshots opens the snapshot store, compares it with the log, and marks it as this node's.
// empty says that it holds no file of any replica.
func (s *Stores) openSnapshots(empty bool) (err error) {
	s.Snapshots, err = snapshot.OpenStore(snapshot.Options{FS: s.Files, Dir: s.snapshotDir(), Reserve: s.Log.Reserve(), Yield: s.Log.Yield, Logger: s.logger})
	if err != nil {
		return err
	}
	self := s.Dir.Identity()
	switch mismatch := raftgroup.MatchSnapshots(s.Log, s.Snapshots); {
	case errors.Is(mismatch, api.ErrForeignSnapshots):
		return fmt.Errorf("%s: %w; %s", s.snapshotDir(), mismatch, foreignRemedy)
	case errors.Is(mismatch, api.ErrSnapshotLost):
		// Replicas fetch their files from peers. A lone node would only write new ones onto an empty mount point.
		accept := path.Join(s.Path, AcceptLossFile)
		if accepted, err := s.FS.Exists(accept); empty && len(self.Peers) == 0 && !accepted {
			return errors.Join(err, fmt.Errorf("%s is empty: %w; put the files back, or create the file %s to start without those structures", s.snapshotDir(), mismatch, accept))
		}
	case mismatch != nil:
		return mismatch
	}
	if owner, err := s.snapshotOwner(); err != nil || owner == self.Node {
		return err
	}
	if err := s.keepUnclaimedSnapshots(); err != nil {
		return err
	}
	if err := datadir.WriteFile(s.Files, s.snapshotDir(), OwnerFile, []byte(self.NodeID+"\n")); !errors.Is(err, vfs.ErrNoSpace) {
		return err
	}
	return nil // a node starts on a full disk too, and a later start writes the file
}

// keepUnclaimedSnapshots renames what the host would remove from a directory without an owner. Such files
// may be another node's. A crash of the first release leaves them too, so they must not prevent a start.
func (s *Stores) keepUnclaimedSnapshots() error {
	locals, err := raftgroup.UnclaimedSnapshots(s.Log, s.Snapshots)
	if err != nil || len(locals) == 0 {
		return err
	}
	for _, local := range locals {
		dir := path.Join(s.snapshotDir(), fmt.Sprintf("%016x", local))
		kept := dir + ".unclaimed"
		if err := s.Files.Rename(dir, kept); err != nil {
			return fmt.Errorf("keep snapshots that belong to no replica here: %w", err)
		}
		s.logger.Warn("snapshots belong to no replica here; remove them unless another node needs them", "dir", kept)
	}
	return s.Files.SyncDir(s.snapshotDir())
}
