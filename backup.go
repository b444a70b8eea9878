package copycat

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/node/config/nodeconfig"
	"github.com/copycat-replication/copycat/internal/structure/backup"
	"github.com/copycat-replication/copycat/internal/structure/backupfile"
	"github.com/copycat-replication/copycat/internal/vfs"
)

// BackupOptions configures Backup. The zero value backs up every structure.
type BackupOptions struct {
	// Structures, unless empty, are the only ones to include. A sharded store includes its shards.
	Structures []ID
	// Exclude are left out, a sharded store with its shards.
	Exclude []ID
	// QuorumTimeout bounds the wait for the catalog, and for each structure. Default 30 s.
	QuorumTimeout time.Duration
	// Progress is called often, on the caller's goroutine.
	Progress func(BackupProgress)
	// Names of sharded stores prevent ErrUnknownShards. They select nothing.
	Names []string
	// AllowIncomplete accepts a sharded store that lacks shards. Structures then selects single Raft groups.
	AllowIncomplete bool
}

// BackupProgress says how much of a backup has been written or read.
type BackupProgress struct {
	Bytes      int64   // of the stream
	Structures int     // that are finished
	Total      int     // structures in the backup
	Fraction   float64 // an estimate from 0 to 1 that never decreases
}

// BackupInfo describes a backup.
type BackupInfo struct {
	ClusterID  string // of the original cluster
	Began      time.Time
	Bytes      int64
	Structures []BackupStructure
	Deleted    []ID // left out because they were deleted during the backup
	// Shortfall is set only by ReplaceStructure. Unless it is empty, it says why the replaced structure cannot lose
	// a node yet, as the former one could. Do not repeat the call: keep the node running, and use WaitHealthy.
	Shortfall string
}

// BackupStructure describes one structure in a backup.
type BackupStructure struct {
	ID      ID
	Commits uint64
	Options Options
	Bytes   int64 // approximate
	// Name, Kind and Parent are those of DataStructure.
	Name, Kind string
	Parent     ID
	// Keys are those that a subscriber needs after a restore, oldest first. Backup does not set them; VerifyBackup does.
	Keys []KeyID
}

// Backup streams the cluster's structures to w, from whichever nodes hold them. Each includes everything
// acknowledged before the call. Different structures are copied at different moments. A sharded store is
// whole, also while it adds shards. A structure that ReplaceStructure replaces meanwhile is included, in either state.
//
// If a structure cannot be copied, the error is ErrBackupIncomplete together with the cause, such as
// ErrNoQuorum. After any error, Restore refuses what was written.
//
// Success sets the metric copycat_backup_last_success_timestamp_seconds, unless opt has Structures or AllowIncomplete.
func Backup(ctx context.Context, cc CopyCat, w io.Writer, opt BackupOptions) (BackupInfo, error) {
	n, err := node.Of(cc)
	if err != nil {
		return BackupInfo{}, err
	}
	return backupInfo(n.Backup(ctx, w, opt.internal(), len(opt.Structures) == 0 && !opt.AllowIncomplete))
}

func (o BackupOptions) internal() backup.Options {
	return backup.Options{
		Structures: o.Structures, Exclude: o.Exclude, Names: o.Names, AllowIncomplete: o.AllowIncomplete,
		QuorumTimeout: o.QuorumTimeout, Progress: fileProgress(o.Progress),
	}
}

// RestoreOptions configures the functions that read a backup.
type RestoreOptions struct {
	// Structures, unless empty, are the only ones to restore and to list in the result. One that the
	// backup lacks is ErrUnknownStructure. A sharded store includes its shards. The checksums of the whole
	// stream are verified regardless.
	Structures []ID
	// Progress is called often, on the caller's goroutine.
	Progress func(BackupProgress)
	// Names of sharded stores prevent ErrUnknownShards. They select nothing. Give RestoreStructure the new
	// name of a store too, if servers of feature level 1 must open it.
	Names []string
	// AllowIncomplete accepts a sharded store that lacks keys or shards. Structures then selects single Raft groups.
	AllowIncomplete bool
	// AllowFewerVoters lets ReplaceStructure go on although too few nodes answer. The structure then has one voter until
	// they return, and losing that node loses acknowledged writes.
	AllowFewerVoters bool
}

// VerifyBackup makes the checks of Restore and writes nothing. A bad stream is ErrBackupCorrupt,
// ErrBackupIncomplete or ErrNewerFormat. One from which a sharded store would be restored without some of
// its keys is ErrBackupIncomplete.
func VerifyBackup(ctx context.Context, r io.Reader, opt RestoreOptions) (BackupInfo, error) {
	return backupInfo(backup.Verify(ctx, r, opt.internal()))
}

// Restore turns a backup into the data directory of a new one-node cluster. Structures keep their IDs, and
// grow as nodes join. The cluster and the node get new IDs, and all sessions have expired.
//
// dir must be missing or empty, or the error is ErrNotEmpty. After an error nothing is left in it. If the
// process is killed, no node starts on dir until Restore has run again.
func Restore(ctx context.Context, r io.Reader, dir string, opt RestoreOptions) (BackupInfo, error) {
	if dir == "" {
		return BackupInfo{}, fault.Config("a restore needs a directory")
	}
	if err := nodeconfig.CheckNewDir(dir); err != nil {
		return BackupInfo{}, err
	}
	abs, err := filepath.Abs(dir)
	if err != nil {
		return BackupInfo{}, fmt.Errorf("%w: %s: %w", ErrDataDir, dir, err)
	}
	return backupInfo(backup.Restore(ctx, r, backup.Target{FS: vfs.OS{}, Clock: node.SystemClock{}, Dir: filepath.ToSlash(abs)}, opt.internal()))
}

// RestoreStructure creates the structure as in a running cluster, with the content and options of one
// structure in a backup. opt.Structures must select that one, unless the backup has no other. as must be
// unused or deleted, or the error is ErrExists. A sharded store counts as one structure.
//
// The structure appears only after the whole stream is verified. It starts with one voter on this node, and accepts writes once it
// has the others, unless the cluster has too few nodes or the copying stalls for 30 s. WaitHealthy waits for the voters.
// After an error it does not exist, except perhaps after ErrOutcomeUnknown.
func RestoreStructure(ctx context.Context, cc CopyCat, r io.Reader, as *ID, opt RestoreOptions) (BackupInfo, error) {
	n, err := node.Of(cc)
	if err != nil {
		return BackupInfo{}, err
	}
	return backupInfo(n.RestoreStructure(ctx, r, as, opt.internal()))
}

// ReplaceStructure undoes writes: it replaces a structure in a running cluster by its content and options in a backup,
// such as the result of archive.Open. opt.Structures may select one other structure of the backup as the source.
// All later writes are discarded. Subscriptions end with ErrDeleted, and [KeepOpen] opens them again. As after any
// restore, sessions have expired, keys whose TTL has passed expire at once, and serial numbers and fencing tokens rise.
//
// It stores and verifies the whole stream first. Then it deletes the structure and adopts the stored copy, and ignores
// ctx while it does so. In between, CreateDataStructure returns ErrExists. Last it waits until the copy has its voters, and
// writes wait too. If ctx ends or a node fails during that wait, it still returns nil, so check [BackupInfo.Shortfall].
//
// After ErrOutcomeUnknown or a crash, the structure may be deleted: repeat the call. After any other error this call
// has restored nothing, and has deleted nothing unless another call has taken the name since.
// That is ErrUnknownStructure if the backup lacks the structure or the cluster never had it, ErrExists
// if another call has replaced or created it meanwhile, errors.ErrUnsupported for a sharded store, ErrNoNodes if the structure has several
// voters and fewer than three eligible nodes answer (see AllowFewerVoters), and ErrKeyMissing if cc is a result
// of [Encrypted] whose keyring lacks a key of the backup.
func ReplaceStructure(ctx context.Context, cc CopyCat, r io.Reader, id *ID, opt RestoreOptions) (BackupInfo, error) {
	n, err := node.Of(cc)
	if err != nil {
		return BackupInfo{}, err
	}
	return backupInfo(n.ReplaceStructure(ctx, r, id, opt.internal(), node.KeyringOf(cc)))
}

func (o RestoreOptions) internal() backup.RestoreOptions {
	return backup.RestoreOptions{
		Structures: o.Structures, Names: o.Names, AllowIncomplete: o.AllowIncomplete, AllowFewerVoters: o.AllowFewerVoters,
		Progress: fileProgress(o.Progress),
	}
}

func fileProgress(report func(BackupProgress)) func(backupfile.Progress) {
	if report == nil {
		return nil
	}
	return func(p backupfile.Progress) { report(BackupProgress(p)) }
}

func backupInfo(b backup.Info, err error) (BackupInfo, error) {
	info := BackupInfo{ClusterID: b.ClusterID, Began: b.Began, Bytes: b.Bytes, Deleted: b.Deleted, Shortfall: b.Shortfall}
	for _, s := range b.Structures {
		info.Structures = append(info.Structures, BackupStructure{
			ID: s.ID, Commits: s.Commits, Options: publicOptions(s.Options), Bytes: s.Bytes, Name: s.Name, Kind: s.Kind, Parent: s.Parent, Keys: s.Keys,
		})
	}
	return info, err
}

// Errors of TakeSnapshot.
var (
	// ErrNoSnapshot: no subscriber could produce a snapshot. The text gives each subscriber's reason.
	ErrNoSnapshot = fault.ErrNoSnapshot
	// ErrReplicaAway: the snapshot exists, but the nodes that the text names lack it. The other replicas have it.
	// The Compact of a map or a sharded store also names the nodes that keep their older snapshot or log.
	ErrReplicaAway = fault.ErrReplicaAway
)

// TakeSnapshot has a subscriber produce a snapshot of a structure, and every replica store it. After a nil result,
// each replica holds a snapshot that covers all changes committed before the call, so a subscriber that starts
// on one of them replays none of those changes. A sharded store includes its shards.
//
// It works on any node, with or without a subscription or a keyring. If a snapshot already covers the last change,
// no new one is produced. Otherwise the subscribers are asked in turn, oldest first. One that takes no changes for
// 10 s is passed over, so do not call it from Apply or from the loop that reads the commits. The call waits
// for a quorum, a slow producer and slow transfers until ctx ends.
//
// The snapshot makes its producer's state permanent, even a wrong one, so take it before you deploy new code.
// An incomplete copy never produces it, and neither does a subscriber that has shown no state (see [AllowEmpty]).
// A failed call leaves no request that a later subscriber could serve.
//
// The errors are ErrNoSnapshot, ErrReplicaAway, ErrUnknownStructure, ErrDeleted, ErrRebuilt, and errors.ErrUnsupported if
// cc is a wrapper or a mock. It is safe to repeat the call after any of them.
func TakeSnapshot(ctx context.Context, cc CopyCat, id *ID) error {
	n, err := node.Of(cc)
	if err != nil {
		return err
	}
	if err := n.CheckID(id); err != nil {
		return err
	}
	_, err = n.Structures().TakeSnapshot(ctx, nodestatus.SnapshotRequest{Structure: *id}, func(string) {})
	return err
}
