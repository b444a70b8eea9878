package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/catalog"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/backupfile"
	"github.com/copycat-replication/copycat/internal/datadir"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/vfs"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/snapshot"
	"github.com/copycat-replication/copycat/wal"
)

// RestoreOptions configures the functions that read a backup. See copycat.RestoreOptions.
type RestoreOptions struct {
	Structures []id.Structure
	Progress   func(backupfile.Progress)
}

// Verify makes the checks of Restore and writes nothing.
func Verify(ctx context.Context, r io.Reader, opt RestoreOptions) (Info, error) {
	return read(ctx, r, opt, raftgroup.VerifyExport)
}

// Target is where Restore creates a data directory.
type Target struct {
	FS   vfs.FS
	Cold wal.ColdStore // nil: the log's default
	Dir  string        // absolute, with slashes
}

// Restore turns a backup into the data directory of a new one-node cluster.
func Restore(ctx context.Context, r io.Reader, to Target, opt RestoreOptions) (info Info, _ error) {
	self, nodeErr := id.NewNode(time.Now(), rand.Reader)
	cluster, clusterErr := id.NewCluster(time.Now(), rand.Reader)
	if err := errors.Join(nodeErr, clusterErr); err != nil {
		return Info{}, err
	}
	target, err := datadir.BeginRestore(to.FS, to.Dir, self, cluster)
	if err != nil {
		return Info{}, restoreError(err)
	}
	err = seedStores(to, self, func(seed *catalog.Seed) (err error) {
		info, err = read(ctx, r, opt, seed.Import)
		return err
	})
	if err != nil {
		return Info{}, errors.Join(restoreError(err), target.Abort())
	}
	return info, restoreError(target.Commit())
}

// seedStores creates the stores, lets fill add structures, and adds the catalog.
func seedStores(to Target, self id.Node, fill func(*catalog.Seed) error) (err error) {
	silent := slog.New(slog.DiscardHandler)
	log, err := wal.Open(wal.Options{FS: to.FS, Dir: path.Join(to.Dir, "wal"), Cold: to.Cold, NoSweep: true, Logger: silent})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	log.Start()
	snapshots, err := snapshot.OpenStore(snapshot.Options{FS: to.FS, Dir: path.Join(to.Dir, "snapshots"), Reserve: log.Reserve(), Logger: silent})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, snapshots.Close()) }()
	seed := &catalog.Seed{Node: self, Seeder: raftgroup.NewSeeder(raftgroup.Config{Node: self, Log: log, Snapshots: snapshots, Clock: node.SystemClock{}})}
	if err := fill(seed); err != nil {
		return err
	}
	return seed.Finish()
}

// RestoreStructure creates the structure as in n's cluster from one structure in a backup.
func RestoreStructure(ctx context.Context, n *node.Node, r io.Reader, as *id.Structure, opt RestoreOptions) (_ Info, err error) {
	if err := checkRestoreTarget(ctx, n, as); err != nil {
		return Info{}, n.Explain(err)
	}
	var replica *raftgroup.Imported
	info, err := read(ctx, r, opt, func(from io.Reader, _ id.Structure) (_ raftgroup.ExportInfo, err error) {
		if replica != nil {
			return raftgroup.ExportInfo{}, fault.Config("the backup has several structures: select exactly one")
		}
		if replica, err = n.Host.Import(ctx, from, *as); err != nil {
			return raftgroup.ExportInfo{}, err
		}
		return replica.Info, nil
	})
	if replica == nil {
		if err == nil {
			err = fmt.Errorf("%w: the backup is empty", catalog.ErrUnknown)
		}
		return Info{}, n.Explain(err)
	}
	if err == nil {
		adopt, done := context.WithTimeout(ctx, defaultQuorumTimeout)
		defer done()
		err = n.Catalog.Adopt(adopt, replica)
	}
	if err != nil {
		return Info{}, n.Explain(errors.Join(err, replica.Discard()))
	}
	return info, nil
}

// checkRestoreTarget refuses, before any data is read, what would fail at the end.
func checkRestoreTarget(ctx context.Context, n *node.Node, as *id.Structure) error {
	switch err := n.CheckID(as); {
	case err != nil:
		return err
	case n.Config.NonVoting:
		return fault.Config("a NonVoting node cannot hold the first replica: restore through another node")
	case n.Leaving.Load():
		return raftgroup.ErrLeaving
	}
	ctx, cancel := context.WithTimeout(ctx, defaultQuorumTimeout)
	defer cancel()
	record, err := n.Catalog.Record(ctx, *as)
	if err == nil && record.Lives() {
		return &catalog.ExistsError{Record: record}
	}
	return err
}

// read passes each selected structure to load, which must keep nothing if it fails.
func read(ctx context.Context, from io.Reader, opt RestoreOptions, load func(io.Reader, id.Structure) (raftgroup.ExportInfo, error)) (Info, error) {
	if from == nil {
		return Info{}, fault.Config("the backup's reader is nil")
	}
	r, err := backupfile.NewReader(ctx, from, opt.Progress)
	if err != nil {
		return Info{}, restoreError(err)
	}
	info := newInfo(r.Header)
	for s, err := r.Next(); err != io.EOF; s, err = r.Next() {
		switch {
		case err != nil:
			return Info{}, err
		case s.IsZero() || s == catalog.ID:
			return Info{}, fmt.Errorf("%w: it has the reserved ID %s", backupfile.ErrCorrupt, s)
		case len(opt.Structures) > 0 && !slices.Contains(opt.Structures, s):
			continue
		}
		if x, err := load(r, s); err == nil {
			info.add(s, x)
		} else if !errors.Is(err, backupfile.ErrAbandoned) {
			return Info{}, fmt.Errorf("structure %s: %w", s, restoreError(err))
		}
	}
	for _, s := range opt.Structures {
		if !slices.ContainsFunc(info.Structures, func(b Structure) bool { return b.ID == s }) {
			return Info{}, fmt.Errorf("%w: the backup does not include %s", catalog.ErrUnknown, s)
		}
	}
	info.Bytes, info.Deleted = r.Size(), r.Deleted
	return info, nil
}

// restoreError adds the root package's sentinel to an error of a lower layer.
func restoreError(err error) error {
	for _, e := range []struct{ cause, public error }{
		{raftgroup.ErrMalformedExport, backupfile.ErrCorrupt}, {backupfile.ErrNewerVersion, raftgroup.ErrNewerFormat}, {vfs.ErrNoSpace, wal.ErrDiskFull},
	} {
		if errors.Is(err, e.cause) && !errors.Is(err, e.public) {
			return fmt.Errorf("%w: %w", e.public, err)
		}
	}
	return err
}
