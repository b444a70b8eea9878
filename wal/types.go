package wal

import (
	"cmp"
	"io"
	"log/slog"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/internal/sys/largebuf"
	"github.com/copycat-replication/copycat/internal/vfs"
)

// Options of Open. Zero values mean the defaults; FS and Dir must be given.
type Options struct {
	FS  vfs.FS
	Dir string
	// SegmentSize is the size of a segment in bytes, preallocated. Default 64 MiB.
	SegmentSize int64
	// FirstSegmentSize, if set, is the size of the segments of a log with little data and few writes. They
	// grow to 16 MiB with either, and on to SegmentSize with much data, many groups or large batches.
	FirstSegmentSize int64
	// CacheBytes bounds the cache of recent entries, over all groups; 16,384 updates fill
	// it, too. Default 32 MiB.
	CacheBytes int64
	// GroupQuota is how many bytes one group may have in a batch, and so for each sync: others
	// wait for no more (one update always fits). Default 400 KiB.
	GroupQuota int64
	// ReserveBytes is the free space below which entries are refused
	// (ErrDiskFull). It must hold the segments that votes, commits and
	// compactions still need to get the node out of it. Default three segments.
	ReserveBytes uint64
	// BallastBytes is the largest size of a file that is removed when an update with UseReserve or Remove finds less
	// than that free. Segments are then small while space is low. The file holds one such segment and as much as
	// is stored. Default 0: no such file.
	BallastBytes int64
	// Snapshots, if set, adds to what counts as stored for the ballast. Size may stop counting at limit.
	Snapshots interface{ Size(limit int64) int64 }
	// HotBytes is how much the segments may hold before live entries of the
	// oldest one move to the cold store (if they are few, they move to the newest segment,
	// and do not wait for that). Default sixteen segments: with eight,
	// proposals of 1 KiB at 250 MB/s were moved that a snapshot was about to
	// free, which cost a third of the throughput.
	HotBytes int64
	// RoomyBytes is how much more than HotBytes the segments may hold while four times
	// as much is free on the disk: what a snapshot of 1 GB is about to free would else
	// move first, and keep the disk from the commits of all groups. Default 48 segments,
	// or 0 if HotBytes is given. Unless it is 0, entries move slowly beside commits, and not
	// in their first minutes, until the segments hold twice the sum of both, or a quarter of
	// what is free. Files of freed segments are kept while all files stay within these bounds.
	RoomyBytes int64
	// Cold keeps what moves out of the segments. It stays the caller's to
	// close. Nil: Badger in Dir/cold on the operating system's file system,
	// opened when it is first needed, as for the sweep behind a start, whatever FS is.
	Cold ColdStore
	// NoSweep leaves in the cold store what an earlier life has not deleted, so that it is not opened for
	// that: for a tool that writes a little and closes the log.
	NoSweep bool
	// Outline, if set, returns a short form of an entry, or nil, and keeps nothing of data. Open calls it for the entries
	// that it reads anyway, and keeps up to CacheBytes of the results for [Log.TakeOutlines].
	Outline func(typ raftpb.EntryType, data []byte) []byte
	// Syncs, if set, is told how long each batch took to write and sync. It must not block.
	Syncs interface{ Observe(time.Duration) }
	// Entropy gives the log its identity, once. Nil: crypto/rand.
	Entropy io.Reader
	Logger  *slog.Logger
}

// Mark is a place in a group's log.
type Mark struct{ Index, Term uint64 }

// Update is one group's change: durable in one frame, or not at all. What it
// names is done in this order: Compact, Entries, HardState, Meta.
type Update struct {
	Group uint64
	// Entries are appended. They are contiguous; whatever is stored at or
	// beyond Entries[0].Index is overwritten, except that committed entries
	// cannot be, and that there can be no gap.
	Entries []*raftpb.Entry
	// Buffers may hold the data of entries, whose checksums the log then takes from them. The caller stays their user
	// until the update is answered. A buffer that may be reused must be listed if it holds any of the entries.
	Buffers largebuf.Set
	// HardState replaces the stored one whole; nil: unchanged. Term and Commit
	// never go back, and Commit is not beyond the last index.
	HardState *raftpb.HardState
	// Meta replaces the stored one; nil: unchanged. Opaque to the log.
	Meta []byte
	// Compact says that entries up to Index are not needed any more;
	// Term(Index) keeps answering Mark.Term. Beyond the last index, or with
	// another term than the entry there: the log restarts empty after the mark.
	// At or below an earlier mark: nothing changes.
	Compact *Mark
	// Remove forgets the group; its number is never used again. The other
	// fields are ignored.
	Remove bool
	// UseReserve lets the entries be written although free space is below the reserve. The caller bounds them.
	// An update without entries and hard state then also overtakes the group's updates that were refused.
	UseReserve bool
}

// GroupState is what a group's owner needs to start.
type GroupState struct {
	Group     uint64
	HardState *raftpb.HardState // nil: never stored. The caller's own copy
	Meta      []byte            // nil: never stored. Shared: not to be changed
	Compacted Mark              // zero: nothing was compacted
	LastIndex uint64            // Compacted.Index if there are no entries
}

// Suspect is a group that was set aside at recovery, because it cannot be
// proven current: frames of it are lost, or may be. It must not vote or
// serve; every call for it but Submit of a Remove answers ErrSuspect. Nothing
// of it is deleted until then.
type Suspect struct {
	Group  uint64
	Why    string
	File   string // base name of a segment; "" if not known any more
	Offset int64  // in File; -1: not known
	// Meta and HardState are the newest ones found, nil if none. They may be
	// older than what was once acknowledged.
	Meta      []byte
	HardState *raftpb.HardState
}

// Stats is a snapshot of the log's counters.
type Stats struct {
	Suspects      int
	Segments      int
	SegmentBytes  int64 // what the segments hold, without what is preallocated
	CacheBytes    int64
	QueuedUpdates int
	QueuedBytes   int64
	ColdEntries   uint64
	ColdBytes     uint64
	ColdFailed    bool // nothing moves to the cold store: it does not open, or a write to it failed, which is for this life

	Batches      uint64 // written since Open, seals included
	BytesWritten uint64
	Refused      uint64 // updates refused for lack of space
	CacheHits    uint64 // entries read from memory
	DiskReads    uint64 // entries read from segments
	ColdReads    uint64 // entries read from the cold store
	ColdMoved    uint64 // entries moved to the cold store
	SegmentsMade uint64
	// SegmentsReused are those of SegmentsMade whose files were of freed ones.
	SegmentsReused uint64
	SegmentsFreed  uint64
	Lost           uint64 // entries that were not readable when their segment was freed
}

const (
	defaultSegmentSize = 64 << 20
	minSegmentSize     = 4 << 10
	defaultCacheBytes  = 32 << 20
	// Two of raftgroup's full batches: enough for the sync to be a small part of
	// what a batch costs, and little enough for a group that has one entry to
	// write beside one that is flooded.
	defaultGroupQuota = 400 << 10
	maxBatchBytes     = 16 << 20
	ceilingStep       = 1 << 16
)

func (o Options) withDefaults() Options {
	if o.SegmentSize <= 0 {
		o.SegmentSize = defaultSegmentSize
	}
	o.SegmentSize = min(max(o.SegmentSize, minSegmentSize), maxSegmentSize/2)
	if o.FirstSegmentSize > 0 {
		o.FirstSegmentSize = min(max(o.FirstSegmentSize, minSegmentSize), o.SegmentSize)
	}
	if o.CacheBytes <= 0 {
		o.CacheBytes = defaultCacheBytes
	}
	if o.GroupQuota <= 0 {
		o.GroupQuota = defaultGroupQuota
	}
	o.ReserveBytes = cmp.Or(o.ReserveBytes, 3*uint64(o.SegmentSize))
	if o.HotBytes <= 0 {
		o.HotBytes = 16 * o.SegmentSize
		o.RoomyBytes = cmp.Or(o.RoomyBytes, 48*o.SegmentSize)
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	return o
}

// batchLimit is how many bytes of updates one batch takes: at most a quarter of a
// segment, so that rolling wastes little.
func (o *Options) batchLimit() int {
	return int(min(o.SegmentSize/4, maxBatchBytes))
}
