package copycat

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/catalog"
	"github.com/copycat-replication/copycat/internal/backupfile"
	"github.com/copycat-replication/copycat/raftgroup"
)

// BackupOptions configures Backup. The zero value backs up every structure.
type BackupOptions struct {
	// Structures, unless empty, are the only ones to include.
	Structures []ID
	// Exclude are left out.
	Exclude []ID
	// QuorumTimeout bounds the wait for the catalog, and for each structure. Default 30 s.
	QuorumTimeout time.Duration
	// Progress is called often, on the caller's goroutine.
	Progress func(BackupProgress)
}

// BackupProgress counts the Bytes of the stream and the finished Structures out of Total. Fraction is an
// estimate from 0 to 1 that never decreases.
type BackupProgress = backupfile.Progress

// BackupInfo describes a backup.
type BackupInfo struct {
	ClusterID  string // of the original cluster
	Began      time.Time
	Bytes      int64
	Structures []BackupStructure
	Deleted    []ID // left out because they were deleted during the backup
}

// BackupStructure describes one structure in a backup.
type BackupStructure struct {
	ID      ID
	Commits uint64
	Options Options
	Bytes   int64 // approximate
}

func newBackupInfo(h backupfile.Header) BackupInfo {
	return BackupInfo{ClusterID: h.Cluster.String(), Began: time.Unix(0, h.Began).UTC()}
}

func (b *BackupInfo) add(s ID, x raftgroup.ExportInfo) {
	b.Structures = append(b.Structures, BackupStructure{ID: s, Commits: x.Commits, Options: publicOptions(x.Options), Bytes: x.Bytes})
}

const defaultQuorumTimeout = 30 * time.Second

// Backup streams the cluster's structures to w, from whichever nodes hold them. Each includes everything
// acknowledged before the call. Different structures are copied at different moments.
//
// If a structure cannot be copied, the error is ErrBackupIncomplete together with the cause, such as
// ErrNoQuorum or ErrUpgradeRequired. After any error, Restore refuses what was written.
func Backup(ctx context.Context, cc CopyCat, w io.Writer, opt BackupOptions) (BackupInfo, error) {
	n, err := nodeOf(cc)
	if err != nil {
		return BackupInfo{}, err
	}
	setDefault(&opt.QuorumTimeout, defaultQuorumTimeout)
	if w == nil || opt.QuorumTimeout < 0 {
		return BackupInfo{}, configFault("a backup needs a writer and a QuorumTimeout that is not negative")
	}
	ctx, cancel := n.within(ctx)
	defer cancel()
	began := time.Now()
	records, err := n.backupRecords(ctx, opt)
	if err != nil {
		return BackupInfo{}, n.explain(err)
	}
	header := backupfile.Header{Cluster: n.dir.Identity().Cluster, Began: began.UnixNano(), Structures: uint32(len(records))}
	b := &backupCopier{node: n, opt: opt, out: backupfile.NewWriter(w, header, opt.Progress), info: newBackupInfo(header)}
	if err := n.explain(b.copyAll(ctx, records)); err != nil {
		b.out.Fail(err)
		return BackupInfo{}, fmt.Errorf("%w: %w", ErrBackupIncomplete, err)
	}
	b.info.Bytes = b.out.Size()
	return b.info, nil
}

// backupRecords returns the structures to copy, ordered by ID.
func (n *node) backupRecords(ctx context.Context, opt BackupOptions) ([]catalog.Record, error) {
	ctx, cancel := context.WithTimeout(ctx, opt.QuorumTimeout)
	defer cancel()
	listed, err := n.catalog.Load().List(ctx)
	if err != nil {
		return nil, err
	}
	known, wanted, all := make(map[ID]catalog.Record, len(listed)), slices.Clone(opt.Structures), len(opt.Structures) == 0
	if all { // a recovered catalog lacks some structures until their leaders have registered them again
		wanted = slices.DeleteFunc(n.gossip.Load().Structures(), func(s ID) bool { return s == catalog.ID })
	}
	for _, r := range listed {
		if known[r.Structure] = r; all {
			wanted = append(wanted, r.Structure)
		}
	}
	wanted = slices.DeleteFunc(wanted, func(s ID) bool { return slices.Contains(opt.Exclude, s) })
	slices.SortFunc(wanted, func(a, b ID) int { return bytes.Compare(a[:], b[:]) })
	var records []catalog.Record
	for _, s := range slices.Compact(wanted) {
		r, ok := known[s]
		if err = n.named(&s); err == nil && !ok {
			r, err = n.catalog.Load().Locate(ctx, s)
		}
		switch {
		case err == nil:
			records = append(records, r)
		case !all || !errors.Is(err, ErrDeleted) && !errors.Is(err, ErrUnknownStructure):
			return nil, err
		}
	}
	return records, nil
}
