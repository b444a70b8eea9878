package retention

// Readers are the positions of those that read a log now. A position is the last index that a reader has.
type Readers struct {
	// Streaming are subscriptions and replicating followers. One that needs entries before First loads a snapshot
	// anyway, and holds nothing back.
	Streaming []uint64
	First     uint64

	// Pinned are snapshot loads, exports and the archiver.
	Pinned []uint64
}

// Keep lowers a compaction index to the slowest reader that the budget allows. mayKeep reports whether the log after
// a position is affordable. It may ask the disk, so it is called only for readers that would lower the index.
func (r Readers) Keep(index uint64, mayKeep func(from uint64) bool) uint64 {
	for _, position := range r.Streaming {
		if position < index && position+1 >= r.First && mayKeep(position) {
			index = position
		}
	}
	for _, position := range r.Pinned {
		if position < index && mayKeep(position) {
			index = position
		}
	}
	return index
}
