package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/structure/backupfile"
	"github.com/copycat-replication/copycat/internal/vfs"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/snapshot"
	"github.com/copycat-replication/copycat/wal"
)

// RestoreOptions configures the functions that read a backup. See copycat.RestoreOptions.
type RestoreOptions struct {
	Structures       []id.Structure
	Names            []string
	AllowIncomplete  bool
	Progress         func(backupfile.Progress)
	AllowFewerVoters bool
}

// Verify makes the checks of Restore and writes nothing.
func Verify(ctx context.Context, r io.Reader, opt RestoreOptions) (Info, error) {
	return read(ctx, r, opt, nil, func(from io.Reader, p part) (api.ExportInfo, error) { return raftgroup.VerifyExport(from, p.id) })
}

// Target is where Restore creates a data directory.
type Target struct {
	FS    vfs.FS
	Cold  wal.ColdStore // nil: the log's default
	Clock api.Clock
	Dir   string // absolute, with slashes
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
		held := &spool{fs: to.FS, dir: path.Join(to.Dir, "snapshots")} // which the next restore empties after a crash
		info, err = read(ctx, r, opt, held, func(from io.Reader, p part) (api.ExportInfo, error) { return seed.Import(from, p.id) })
		for _, s := range info.Structures {
			seed.Label(s.ID, s.Label)
		}
		return err
	})
	if err == nil {
		err = target.SetAncestor(info.ClusterID, info.finalLevel)
	}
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
	seed := &catalog.Seed{Node: self, Seeder: raftgroup.NewSeeder(raftgroup.Config{Node: self, Log: log, Snapshots: snapshots, Clock: to.Clock})}
	if err := fill(seed); err != nil {
		return err
	}
	return seed.Finish()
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
