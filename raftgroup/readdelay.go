package raftgroup

// ReadCounts returns how many read barriers under a read delay used a cached ReadIndex result, and how many
// needed a round trip, over all subscriptions that the host has had.
func (h *Host) ReadCounts() (local, remote uint64) {
	return h.env.LocalReads.Load(), h.env.RemoteReads.Load()
}
