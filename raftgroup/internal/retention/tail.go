package retention

import (
	"slices"

	"github.com/copycat-replication/copycat/snapshot"
)

// TailStep is how exactly a tail is measured.
const TailStep = 1 << 20

// catchUpLog times the size of the newest snapshot, or Config.CompactionBytes if that is more,
// is kept of the log while a member catches up: by its leader, and by itself before it
// fetches a snapshot that was announced meanwhile.
const catchUpLog = 4

// shortTailBytes is how much log stays before a smaller snapshot if no reader is known to need more.
const shortTailBytes = 8 << 20

// Tail knows how many bytes lie between an entry and the apply cursor: a bound by number alone
// would keep a gigabyte of large entries. What was applied by an earlier process is not counted.
type Tail struct {
	reach uint64     // how far back it is known: what is kept while a member catches up
	marks []tailMark // oldest first; the first is the last one beyond that
	bytes uint64     // applied so far
}

// tailMark says how many bytes had been applied at an index.
type tailMark struct{ index, bytes uint64 }

// Add counts an entry that was applied.
func (t *Tail) Add(index uint64, size int) {
	t.bytes += uint64(size)
	if n := len(t.marks); n > 0 && t.bytes-t.marks[n-1].bytes < TailStep {
		return
	}
	t.marks = append(t.marks, tailMark{index, t.bytes})
	for len(t.marks) > 1 && t.bytes-t.marks[1].bytes >= t.reach {
		t.marks = t.marks[1:]
	}
}

// Begin returns an index up to which everything lies further back than a limit, which is within
// reach; 0 if nothing is known to.
func (t *Tail) Begin(limit uint64) uint64 {
	for _, m := range slices.Backward(t.marks) {
		if t.bytes-m.bytes >= limit {
			return m.index
		}
	}
	return 0
}

// Since returns how many bytes were applied behind an index, or a little more.
func (t *Tail) Since(index uint64) uint64 {
	for _, m := range slices.Backward(t.marks) {
		if m.index <= index {
			return t.bytes - m.bytes
		}
	}
	return t.bytes
}

// Bytes returns how many bytes were applied in all.
func (t *Tail) Bytes() uint64 { return t.bytes }

// SizeFor sets the reach for snapshots of a size.
func (t *Tail) SizeFor(snapshotBytes uint64) { t.reach = catchUpLog * snapshotBytes }

// AllowForSkipped follows SizeFor on a replica whose readers may start from an older snapshot than the newest one.
// skipped is the log between the two.
func (t *Tail) AllowForSkipped(skipped uint64) { t.reach += skipped }

// Reach returns the most log that stays for a reader that catches up.
func (t *Tail) Reach() uint64 { return t.reach }

// SpaceToKeep reports whether the log after an index is within reach, and how much disk space must be free to keep it.
// That space is for the next snapshot and what is written until then: without it, nothing would release the log.
// freed is the size of a snapshot that is about to be removed.
func (t *Tail) SpaceToKeep(index, freed uint64) (space uint64, inReach bool) {
	size := t.reach / catchUpLog
	need := size/4 + min(size/2, 1<<30)
	return need - min(need, freed), t.Since(index) <= t.reach
}

// Target returns the compaction index for a new snapshot, before Keep lowers it. At most maxEntries and about
// maxBytes stay. All known readers have passed slowest.
func (t *Tail) Target(ref snapshot.Ref, maxEntries, maxBytes, slowest uint64) uint64 {
	byEntries := ref.Index - min(ref.Index, maxEntries)
	// A tail that is larger than the snapshot costs more to keep and to send, so it stays only for known readers.
	short := min(t.Begin(max(shortTailBytes, uint64(ref.Size))), slowest)
	return min(ref.Index, max(byEntries, t.Begin(maxBytes), short))
}
