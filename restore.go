package copycat

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/catalog"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/backupfile"
	"github.com/copycat-replication/copycat/internal/datadir"
	"github.com/copycat-replication/copycat/internal/vfs"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/snapshot"
	"github.com/copycat-replication/copycat/wal"
)

// RestoreOptions configures the functions that read a backup.
type RestoreOptions struct {
	// Structures, unless empty, are the only ones to restore and to list in the result. One that the
	// backup lacks is ErrUnknownStructure. The checksums of the whole stream are verified regardless.
	Structures []ID
	// Progress is called often, on the caller's goroutine.
	Progress func(BackupProgress)
}

// VerifyBackup makes the checks of Restore and writes nothing. A bad stream is ErrBackupCorrupt,
// ErrBackupIncomplete or ErrNewerFormat.
func VerifyBackup(ctx context.Context, r io.Reader, opt RestoreOptions) (BackupInfo, error) {
	return readBackup(ctx, r, opt, raftgroup.VerifyExport)
}

// Restore turns a backup into the data directory of a new one-node cluster. Structures keep their IDs, and
// grow as nodes join. The cluster and the node get new IDs, and all sessions have expired.
//
// dir must be missing or empty, or the error is ErrNotEmpty. After an error nothing is left in it. If the
// process is killed, no node starts on dir until Restore has run again.
func Restore(ctx context.Context, r io.Reader, dir string, opt RestoreOptions) (BackupInfo, error) {
	if dir == "" {
		return BackupInfo{}, configFault("a restore needs a directory")
	}
	abs, err := filepath.Abs(dir)
	if err != nil {
		return BackupInfo{}, fmt.Errorf("%w: %s: %w", ErrDataDir, dir, err)
	}
	return restoreDir(ctx, environment{fs: vfs.OS{}}, r, filepath.ToSlash(abs), opt)
}

func restoreDir(ctx context.Context, env environment, r io.Reader, dir string, opt RestoreOptions) (info BackupInfo, _ error) {
	self, nodeErr := id.NewNode(time.Now(), rand.Reader)
	cluster, clusterErr := id.NewCluster(time.Now(), rand.Reader)
	if err := errors.Join(nodeErr, clusterErr); err != nil {
		return BackupInfo{}, err
	}
	target, err := datadir.BeginRestore(env.fs, dir, self, cluster)
	if err != nil {
		return BackupInfo{}, restoreError(err)
	}
	err = seedStores(env, dir, self, func(seed *catalog.Seed) (err error) {
		info, err = readBackup(ctx, r, opt, seed.Import)
		return err
	})
	if err != nil {
		return BackupInfo{}, errors.Join(restoreError(err), target.Abort())
	}
	return info, restoreError(target.Commit())
}

// seedStores creates the stores in dir, lets fill add structures, and adds the catalog.
func seedStores(env environment, dir string, self id.Node, fill func(*catalog.Seed) error) (err error) {
	silent := slog.New(slog.DiscardHandler)
	log, err := wal.Open(wal.Options{FS: env.fs, Dir: path.Join(dir, "wal"), Cold: env.cold, NoSweep: true, Logger: silent})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	log.Start()
	snapshots, err := snapshot.OpenStore(snapshot.Options{FS: env.fs, Dir: path.Join(dir, "snapshots"), Reserve: log.Reserve(), Logger: silent})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, snapshots.Close()) }()
	seed := &catalog.Seed{Node: self, Seeder: raftgroup.NewSeeder(raftgroup.Config{Node: self, Log: log, Snapshots: snapshots, Clock: systemClock{}})}
	if err := fill(seed); err != nil {
		return err
	}
	return seed.Finish()
}

// RestoreStructure creates the structure as in a running cluster, with the content and options of one
// structure in a backup. opt.Structures must select that one, unless the backup has no other. as must be
// unused or deleted, or the error is ErrExists.
//
// The structure appears only after the whole stream is verified. It starts with one voter on this node;
// WaitHealthy waits for the others. After an error it does not exist, except perhaps after ErrOutcomeUnknown.
func RestoreStructure(ctx context.Context, cc CopyCat, r io.Reader, as *ID, opt RestoreOptions) (_ BackupInfo, err error) {
	n, err := nodeOf(cc)
	if err != nil {
		return BackupInfo{}, err
	}
	ctx, cancel := n.within(ctx)
	defer cancel()
	if err := n.checkRestoreTarget(ctx, as); err != nil {
		return BackupInfo{}, n.explain(err)
	}
	var replica *raftgroup.Imported
	info, err := readBackup(ctx, r, opt, func(from io.Reader, _ ID) (_ raftgroup.ExportInfo, err error) {
		if replica != nil {
			return raftgroup.ExportInfo{}, configFault("the backup has several structures: select exactly one")
		}
		if replica, err = n.host.Load().Import(ctx, from, *as); err != nil {
			return raftgroup.ExportInfo{}, err
		}
		return replica.Info, nil
	})
	if replica == nil {
		if err == nil {
			err = fmt.Errorf("%w: the backup is empty", ErrUnknownStructure)
		}
		return BackupInfo{}, n.explain(err)
	}
	if err == nil {
		adopt, done := context.WithTimeout(ctx, defaultQuorumTimeout)
		defer done()
		err = n.catalog.Load().Adopt(adopt, replica)
	}
	if err != nil {
		return BackupInfo{}, n.explain(errors.Join(err, replica.Discard()))
	}
	return info, nil
}

// checkRestoreTarget refuses, before any data is read, what would fail at the end.
func (n *node) checkRestoreTarget(ctx context.Context, as *ID) error {
	switch err := n.named(as); {
	case err != nil:
		return err
	case n.cfg.NonVoting:
		return configFault("a NonVoting node cannot hold the first replica: restore through another node")
	case n.leaving.Load():
		return ErrLeaving
	}
	ctx, cancel := context.WithTimeout(ctx, defaultQuorumTimeout)
	defer cancel()
	record, err := n.catalog.Load().Record(ctx, *as)
	if err == nil && record.Lives() {
		return &catalog.ExistsError{Record: record}
	}
	return err
}

// readBackup passes each selected structure to load, which must keep nothing if it fails.
func readBackup(ctx context.Context, from io.Reader, opt RestoreOptions, load func(io.Reader, ID) (raftgroup.ExportInfo, error)) (BackupInfo, error) {
	if from == nil {
		return BackupInfo{}, configFault("the backup's reader is nil")
	}
	r, err := backupfile.NewReader(ctx, from, opt.Progress)
	if err != nil {
		return BackupInfo{}, restoreError(err)
	}
	info := newBackupInfo(r.Header)
	for s, err := r.Next(); err != io.EOF; s, err = r.Next() {
		switch {
		case err != nil:
			return BackupInfo{}, err
		case s.IsZero() || s == catalog.ID:
			return BackupInfo{}, fmt.Errorf("%w: it has the reserved ID %s", ErrBackupCorrupt, s)
		case len(opt.Structures) > 0 && !slices.Contains(opt.Structures, s):
			continue
		}
		if x, err := load(r, s); err == nil {
			info.add(s, x)
		} else if !errors.Is(err, backupfile.ErrAbandoned) {
			return BackupInfo{}, fmt.Errorf("structure %s: %w", s, restoreError(err))
		}
	}
	for _, s := range opt.Structures {
		if !slices.ContainsFunc(info.Structures, func(b BackupStructure) bool { return b.ID == s }) {
			return BackupInfo{}, fmt.Errorf("%w: the backup does not include %s", ErrUnknownStructure, s)
		}
	}
	info.Bytes, info.Deleted = r.Size(), r.Deleted
	return info, nil
}

// restoreError adds this package's sentinel to an error of a lower layer.
func restoreError(err error) error {
	for _, e := range []struct{ cause, public error }{
		{raftgroup.ErrMalformedExport, ErrBackupCorrupt}, {backupfile.ErrNewerVersion, ErrNewerFormat}, {vfs.ErrNoSpace, ErrDiskFull},
	} {
		if errors.Is(err, e.cause) && !errors.Is(err, e.public) {
			return fmt.Errorf("%w: %w", e.public, err)
		}
	}
	return err
}
