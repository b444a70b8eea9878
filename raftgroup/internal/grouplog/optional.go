package grouplog

const (
	// minOptionalBytes is the size below which every replica takes every snapshot.
	minOptionalBytes = 1 << 20
	// sharedGain is how many times its own size a snapshot must free to be worth sending to other data centers.
	// Snapshots thus add at most a third to the traffic of the log.
	sharedGain = 3
	// ShortSkippedLog is how much log a replica may skip snapshots for, whatever the state's size.
	ShortSkippedLog = maxPostponedLog
	// maxSkippedLog bounds that log for the largest states. It must fit into the WAL's segments, because moving entries
	// to the cold store costs more than the transfer that it saves.
	maxSkippedLog = 3 << 30
)

// SharedSnapshot is a snapshot that the replicas of all data centers take. The zero value is the start of the log.
type SharedSnapshot struct {
	Index    uint64
	Size     int64
	LogBytes int64 // State.LogBytes at its index
}

// AnnouncedAsShared describes the newest announced snapshot.
func (s *State) AnnouncedAsShared() SharedSnapshot {
	return SharedSnapshot{Index: s.Announced.Ref.Index, Size: s.Announced.Ref.Size, LogBytes: s.LogBytes() - int64(s.logged())}
}

// MayBeOptional reports whether a new snapshot of a size frees too little for replicas that hold shared and the
// log after it. Options that ask for a shorter log than the default rule that out.
func (s *State) MayBeOptional(size int64, shared SharedSnapshot) bool {
	disputed := s.IsSnapshotDisputed() || len(s.Digests.Suspects()) > 0
	if s.wantsShortLog() || disputed || s.IsRotationPending() {
		return false
	}
	shrunk := size < max(shared.Size, s.Announced.Ref.Size)/4*3
	if size < minOptionalBytes || shrunk {
		return false
	}
	logged := s.LogBytes() - shared.LogBytes
	freed := shared.Size + logged - size
	// What was written during the production is left out, so that the rate of writes does not decide.
	suitsSize := logged-s.BytesSinceRequest() < min(2*size, maxSkippedLog)
	return (logged < ShortSkippedLog || suitsSize) && freed < sharedGain*size
}
