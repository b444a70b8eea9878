// Package stores opens a node's data directory, refuses one whose parts do not belong together, and
// notices when it is removed or replaced.
package stores

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"path"
	"strconv"
	"time"

	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/vfs"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/snapshot"
	"github.com/copycat-replication/copycat/wal"
)

// Stores owns a node's data directory. Set Path and FS, then call Lock and Open. Close undoes either.
type Stores struct {
	Path string // absolute, with slashes
	FS   vfs.FS

	Files     *vfs.Guard // FS, for everything that changes the directory
	Dir       *datadir.Dir
	Log       *wal.Log
	Snapshots *snapshot.Store
	Loss      error // what the log was missing at the start

	logger         *slog.Logger
	checkSnapshots func() error
	release        func()
	recorded       bool // the log's position has been stored since its first write
}

// Lock takes the directory and reads the node's identity, or creates one.
func (s *Stores) Lock(entropy io.Reader) (err error) {
	s.Files = vfs.NewGuard(s.FS)
	s.Dir, err = datadir.Open(s.Files, s.Path, time.Now(), entropy)
	if errors.Is(err, vfs.ErrNoSpace) && wal.RemoveBallast(s.Files, path.Join(s.Path, "wal")) == nil {
		s.Dir, err = datadir.Open(s.Files, s.Path, time.Now(), entropy)
	}
	return err
}

// Open opens the log and the snapshot store. It supplies the FS and Dir of opt.
func (s *Stores) Open(opt wal.Options) error {
	opt.FS, opt.Dir, s.logger = s.Files, path.Join(s.Path, "wal"), opt.Logger
	fail := func(err error) error { return fmt.Errorf("%w: %s: %w", datadir.ErrUnusable, s.Path, err) }
	if err := cmp.Or(s.findLog(), s.checkSnapshotOwner()); err != nil {
		return fail(err)
	}
	expected, err := s.expectLog()
	if err != nil {
		return fail(err)
	}
	opt.FirstSegmentSize, opt.BallastBytes, opt.Snapshots = firstSegmentBytes, ballastBytes, snapshotSizer{s}
	opt.Outline = raftgroup.OutlineEntry
	s.Log, err = wal.OpenExpecting(opt, expected)
	if errors.Is(err, wal.ErrNewerFormat) {
		err = fmt.Errorf("%w: %w", raftgroup.ErrNewerFormat, err)
	}
	if err != nil {
		return fail(err)
	}
	if err := s.recordLogPosition(); err != nil {
		return err
	}
	if err := s.openSnapshots(expected.HighestGroup == 0); err != nil {
		return fail(err)
	}
	s.Log.Start()
	if err := s.Files.Remove(path.Join(s.Path, AcceptLossFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fail(err) // it would accept the next loss, too
	}
	if err := s.anchor(); err != nil {
		return fail(err)
	}
	return nil
}

// findLog refuses a directory whose log is gone, as where a disk of its own is not
// mounted: a new one would know none of the replicas that were here, and what is left of
// them would be swept away. Who has been in a cluster had begun a log by then, and made the
// directory for snapshots after it. Whoever wants to go on without removes that, too.
func (s *Stores) findLog() error {
	logs, snapshots := path.Join(s.Path, "wal"), path.Join(s.Path, "snapshots")
	segments, begun, err := wal.Look(s.FS, logs)
	if err != nil || segments || s.Dir.Identity().Cluster.IsZero() {
		return err
	}
	if cold, err := wal.HasCold(s.FS, logs); err != nil || cold {
		return cmp.Or(err, fmt.Errorf("this node was in a cluster, and there is no log in %s but its cold store: bring the rest back, or remove that directory and %s, to go on without the replicas that were here", logs, snapshots))
	}
	there, err := s.FS.Exists(snapshots)
	if err != nil || !there {
		return err
	}
	if begun {
		left, err := datadir.Contents(s.FS, snapshots)
		if err != nil || len(left) == 0 && s.Dir.Identity().Log.Segment == 0 {
			return err
		}
	}
	return fmt.Errorf("this node was in a cluster, and there is no log in %s: bring it back, or remove %s too, to go on without the replicas that were here", logs, snapshots)
}

// Close closes whatever is open.
func (s *Stores) Close() error {
	var errs []error
	if s.release != nil {
		s.release()
	}
	if s.Log != nil {
		healthy := s.Log.LastHealth() == nil
		if errs = append(errs, s.Log.Close()); healthy && s.Log.Position().Batch > 0 {
			errs = append(errs, s.recordLogPosition())
		}
	}
	if s.Snapshots != nil {
		errs = append(errs, s.Snapshots.Close())
	}
	if s.Dir != nil {
		errs = append(errs, s.Dir.Close())
	}
	if s.Files != nil {
		errs = append(errs, s.Files.Close())
	}
	return errors.Join(errs...)
}

// AcceptLossFile is the file by which an operator lets the next start go on without a part of the log,
// or without its snapshots.
const AcceptLossFile = "accept-log-loss"

// recordLogPosition stores how far the log is durable.
func (s *Stores) recordLogPosition() error {
	return s.Dir.Change(func(i *datadir.Identity) { i.Log = datadir.LogPosition(s.Log.Position()) })
}

// expectLog collects what the rest of the data directory says about the log.
func (s *Stores) expectLog() (e wal.Expectation, err error) {
	dir := s.Path
	segments, _, err := wal.Look(s.FS, path.Join(dir, "wal"))
	if err != nil {
		return e, err
	}
	if !segments { // findLog has allowed a new log, which a crash must not leave with the old one's position
		return e, s.Dir.Change(func(i *datadir.Identity) { i.Log = datadir.LogPosition{} })
	}
	names, err := datadir.Contents(s.FS, path.Join(dir, "snapshots"))
	if err != nil {
		return e, err
	}
	for _, name := range names {
		if group, err := strconv.ParseUint(name, 16, 63); err == nil && name == fmt.Sprintf("%016x", group) {
			if files, err := datadir.Contents(s.FS, path.Join(dir, "snapshots", name)); err == nil && len(files) > 0 {
				e.HighestGroup = max(e.HighestGroup, group)
			}
		}
	}
	accepted, err := s.FS.Exists(path.Join(dir, AcceptLossFile))
	if err != nil {
		return e, err
	}
	self := s.Dir.Identity()
	if e.Position.Identity = self.Log.Identity; !accepted {
		e.Position = wal.Position(self.Log)
	}
	e.Accept = func(f wal.Findings) error {
		s.Loss = describeLoss(f)
		// Peers replace quarantined replicas. A lone node has none, and an empty log names nothing to replace.
		repairable := len(self.Peers) > 0 && len(f.Groups)+f.Quarantined > 0
		if s.Loss == nil || repairable || accepted {
			return nil
		}
		return fmt.Errorf("%w; nothing was removed: put the files back, or create the file %s to go on without them", s.Loss, path.Join(dir, AcceptLossFile))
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

const (
	firstSegmentBytes = 1 << 20
	// ballastBytes holds a small segment and the snapshots that follow a purge.
	ballastBytes = 16 << 20
)

// snapshotSizer stands for the snapshot store, which opens after the log and before the log starts.
type snapshotSizer struct{ stores *Stores }

func (s snapshotSizer) Size(limit int64) int64 { return s.stores.Snapshots.Size(limit) }
