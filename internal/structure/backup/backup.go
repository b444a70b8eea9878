// Package backup copies structures out of a running cluster, and restores them into a new data directory
// or a running cluster. Package backupfile defines the stream, and the root package documents the contracts.
package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/node/cluster/names"
	"github.com/copycat-replication/copycat/internal/node/cluster/peers"
	"github.com/copycat-replication/copycat/internal/structure/backupfile"
	"github.com/copycat-replication/copycat/internal/structure/reservation"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/internal/vfs"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// Node has the parts of the running node that a backup or a restore goes through.
type Node struct {
	Owner
	Log       *slog.Logger
	Host      *raftgroup.Host
	Catalog   *catalog.Service
	Groups    shardset.Cluster
	Peers     *peers.View
	Names     *names.Registry
	NonVoting bool
	Final     uint32 // the cluster's final feature level

	SpoolFS     vfs.FS
	SpoolDir    string
	DiskReserve uint64

	Reservations *reservation.Table
	// Reserve gives a reservation.Request to the other live nodes, and waits briefly for their answers.
	Reserve func(ctx context.Context, request []byte)
}

// Owner is what this package asks of node.Node itself.
type Owner interface {
	CheckID(*id.Structure) error
	Explain(error) error
	Leaving() bool
	StorageHealth() error
}

// Options configures Write. See copycat.BackupOptions.
type Options struct {
	Structures      []id.Structure
	Exclude         []id.Structure
	Names           []string
	AllowIncomplete bool
	QuorumTimeout   time.Duration
	Progress        func(backupfile.Progress)
}

// Info describes a backup. See copycat.BackupInfo.
type Info struct {
	ClusterID  string
	Began      time.Time
	Bytes      int64
	Structures []Structure
	Deleted    []id.Structure
	Shortfall  string

	finalLevel uint32 // of the cluster, as the last section has it; zero if it does not say
}

// Structure describes one structure in a backup.
type Structure struct {
	ID id.Structure
	catalog.Label
	api.ExportInfo
}

func newInfo(h backupfile.Header) Info {
	return Info{ClusterID: h.Cluster.String(), Began: time.Unix(0, h.Began).UTC()}
}

func (b *Info) add(s id.Structure, l catalog.Label, x api.ExportInfo) {
	b.Structures = append(b.Structures, Structure{ID: s, Label: l, ExportInfo: x})
}

func (b *Info) finish(size int64) Info {
	b.Bytes = size
	slices.SortFunc(b.Structures, func(x, y Structure) int { return x.ID.CompareTo(&y.ID) })
	return *b
}

const defaultQuorumTimeout = 30 * time.Second

// Write streams the cluster's structures to w.
func Write(ctx context.Context, n Node, cluster id.Cluster, w io.Writer, opt Options) (Info, error) {
	opt.QuorumTimeout = cmp.Or(opt.QuorumTimeout, defaultQuorumTimeout)
	if w == nil || opt.QuorumTimeout < 0 {
		return Info{}, fault.Config("a backup needs a writer and a QuorumTimeout that is not negative")
	}
	began := time.Now()
	listed, err := n.plan(ctx, opt)
	if err != nil {
		return Info{}, n.Explain(err)
	}
	header := backupfile.Header{Cluster: cluster, Began: began.UnixNano(), Structures: uint32(len(listed))}
	b := newCopier(n, opt, listed, backupfile.NewWriter(w, header, opt.Progress), newInfo(header))
	if err := n.Explain(b.copyAll(ctx, listed)); err != nil {
		b.out.Fail(err)
		return Info{}, fmt.Errorf("%w: %w", backupfile.ErrIncomplete, err)
	}
	return b.info.finish(b.out.Size()), nil
}

// scanning passes a section to use, and summarizes it on the way.
func scanning(from io.Reader, s id.Structure, use func(io.Reader) error) (g *shardset.Group, _ error) {
	r, w := io.Pipe()
	scanned := make(chan error, 1)
	go func() {
		var err error
		g, err = shardset.Scan(r, s, shardset.DepthAll)
		scanned <- errors.Join(err, r.Close())
	}()
	err := func() error {
		defer func() { _ = w.Close() }() // always nil
		return use(io.TeeReader(from, &lenientWriter{to: w}))
	}()
	err = cmp.Or(err, <-scanned)
	return g, err
}

// lenientWriter keeps the first error to itself, and drops all data from then on.
type lenientWriter struct {
	to  io.Writer
	err error
}

func (w *lenientWriter) Write(p []byte) (int, error) {
	if w.err == nil {
		_, w.err = w.to.Write(p)
	}
	return len(p), nil
}
