package copycat

import (
	"errors"
	"fmt"
	"path"
	"strconv"

	"github.com/copycat-replication/copycat/internal/datadir"
	"github.com/copycat-replication/copycat/wal"
)

// acceptLossFile is the file by which an operator lets the next start go on without a part of the log,
// or without its snapshots.
const acceptLossFile = "accept-log-loss"

// recordLogPosition stores how far the log is durable.
func (n *node) recordLogPosition() error {
	return n.dir.Change(func(i *datadir.Identity) { i.Log = datadir.LogPosition(n.wal.Position()) })
}

// expectLog collects what the rest of the data directory says about the log.
func (n *node) expectLog() (e wal.Expectation, err error) {
	dir := n.cfg.CopyCatDataDir
	segments, _, err := wal.Look(n.env.fs, path.Join(dir, "wal"))
	if err != nil {
		return e, err
	}
	if !segments { // findLog has allowed a new log, which a crash must not leave with the old one's position
		return e, n.dir.Change(func(i *datadir.Identity) { i.Log = datadir.LogPosition{} })
	}
	names, err := datadir.Contents(n.env.fs, path.Join(dir, "snapshots"))
	if err != nil {
		return e, err
	}
	for _, name := range names {
		if group, err := strconv.ParseUint(name, 16, 63); err == nil && name == fmt.Sprintf("%016x", group) {
			if files, err := datadir.Contents(n.env.fs, path.Join(dir, "snapshots", name)); err == nil && len(files) > 0 {
				e.HighestGroup = max(e.HighestGroup, group)
			}
		}
	}
	accepted, err := n.env.fs.Exists(path.Join(dir, acceptLossFile))
	if err != nil {
		return e, err
	}
	self := n.dir.Identity()
	if e.Position.Identity = self.Log.Identity; !accepted {
		e.Position = wal.Position(self.Log)
	}
	e.Accept = func(f wal.Findings) error {
		n.logLoss = describeLoss(f)
		// Peers replace quarantined replicas. A lone node has none, and an empty log names nothing to replace.
		repairable := len(self.Peers) > 0 && len(f.Groups)+f.Quarantined > 0
		if n.logLoss == nil || repairable || accepted {
			return nil
		}
		return fmt.Errorf("%w; nothing was removed: put the files back, or create the file %s to go on without them", n.logLoss, path.Join(dir, acceptLossFile))
	}
	return e, nil
}

// describeLoss returns nil if no file of the log is missing.
func describeLoss(f wal.Findings) error {
	switch {
	case f.Missing != nil:
		return fmt.Errorf("a part of the log is missing: %w", f.Missing)
	case f.ColdMissing:
		return errors.New("a part of the log is missing: its cold store is gone")
	case f.UnknownGroup:
		return errors.New("a part of the log is missing: there are snapshots of replicas that it has never had")
	}
	return nil
}
