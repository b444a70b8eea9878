// Package backup copies structures out of a running cluster, and restores them into a new data directory
// or a running cluster. Package backupfile defines the stream, and the root package documents the contracts.
package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/catalog"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/backupfile"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/raftgroup"
)

// Options configures Write. See copycat.BackupOptions.
type Options struct {
	Structures    []id.Structure
	Exclude       []id.Structure
	QuorumTimeout time.Duration
	Progress      func(backupfile.Progress)
}

// Info describes a backup. See copycat.BackupInfo.
type Info struct {
	ClusterID  string
	Began      time.Time
	Bytes      int64
	Structures []Structure
	Deleted    []id.Structure
}

// Structure describes one structure in a backup.
type Structure struct {
	ID id.Structure
	raftgroup.ExportInfo
}

func newInfo(h backupfile.Header) Info {
	return Info{ClusterID: h.Cluster.String(), Began: time.Unix(0, h.Began).UTC()}
}

func (b *Info) add(s id.Structure, x raftgroup.ExportInfo) {
	b.Structures = append(b.Structures, Structure{ID: s, ExportInfo: x})
}

const defaultQuorumTimeout = 30 * time.Second

// Write streams the cluster's structures to w.
func Write(ctx context.Context, n *node.Node, w io.Writer, opt Options) (Info, error) {
	opt.QuorumTimeout = cmp.Or(opt.QuorumTimeout, defaultQuorumTimeout)
	if w == nil || opt.QuorumTimeout < 0 {
		return Info{}, fault.Config("a backup needs a writer and a QuorumTimeout that is not negative")
	}
	began := time.Now()
	listed, err := records(ctx, n, opt)
	if err != nil {
		return Info{}, n.Explain(err)
	}
	header := backupfile.Header{Cluster: n.Stores.Dir.Identity().Cluster, Began: began.UnixNano(), Structures: uint32(len(listed))}
	b := &copier{node: n, opt: opt, out: backupfile.NewWriter(w, header, opt.Progress), info: newInfo(header)}
	if err := n.Explain(b.copyAll(ctx, listed)); err != nil {
		b.out.Fail(err)
		return Info{}, fmt.Errorf("%w: %w", backupfile.ErrIncomplete, err)
	}
	b.info.Bytes = b.out.Size()
	return b.info, nil
}

// records returns the structures to copy, ordered by ID.
func records(ctx context.Context, n *node.Node, opt Options) ([]catalog.Record, error) {
	ctx, cancel := context.WithTimeout(ctx, opt.QuorumTimeout)
	defer cancel()
	listed, err := n.Catalog.List(ctx)
	if err != nil {
		return nil, err
	}
	known, wanted, all := make(map[id.Structure]catalog.Record, len(listed)), slices.Clone(opt.Structures), len(opt.Structures) == 0
	if all { // a recovered catalog lacks some structures until their leaders have registered them again
		wanted = slices.DeleteFunc(n.Peers.Gossip().Structures(), func(s id.Structure) bool { return s == catalog.ID })
	}
	for _, r := range listed {
		if known[r.Structure] = r; all {
			wanted = append(wanted, r.Structure)
		}
	}
	wanted = slices.DeleteFunc(wanted, func(s id.Structure) bool { return slices.Contains(opt.Exclude, s) })
	slices.SortFunc(wanted, func(a, b id.Structure) int { return bytes.Compare(a[:], b[:]) })
	var records []catalog.Record
	for _, s := range slices.Compact(wanted) {
		r, ok := known[s]
		if err = n.CheckID(&s); err == nil && !ok {
			r, err = n.Catalog.Locate(ctx, s)
		}
		switch {
		case err == nil:
			records = append(records, r)
		case !all || !errors.Is(err, raftgroup.ErrDeleted) && !errors.Is(err, catalog.ErrUnknown):
			return nil, err
		}
	}
	return records, nil
}
