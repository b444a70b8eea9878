package main

// bufferBugs each release the buffer of a large entry while somebody still reads it.
var bufferBugs = []bug{
	{
		name:  "buffer: release before Apply",
		why:   "a state machine that borrows reads another change's bytes",
		edits: []edit{{"raftgroup/internal/subscription/borrow.go", `&d.borrowed); len(entries) > 0 {`, `&d.borrowed); len(entries) > 0 { d.borrowed.Release()`}},
		units: []string{"internal/testing/publicapi"}, test: "TestSlowSubscribersGetWholeChangesWhileBuffersAreReused",
	},
	{
		name:  "buffer: release under a batch",
		why:   "a BatchApplier gets changes whose buffers were reused",
		edits: []edit{{"raftgroup/internal/subscription/borrow.go", `m.batch.borrowed.Retain(buffer)`, `_ = buffer`}},
		units: []string{"raftgroup/internal/subscription"}, test: "TestBorrowedBufferStaysUntilItsChangesAreApplied",
	},
	{
		name:  "buffer: the cache is no user",
		why:   "a cached entry is delivered after its buffer was reused",
		edits: []edit{{"wal/cachebuffers.go", "			b.Retain()\n", ""}},
		sim:   true, simTest: "TestLargeChanges",
	},
	{
		name:  "buffer: do not keep it for a reader of the log",
		why:   "a catch-up, an export or an RPC sends another entry's bytes",
		edits: []edit{{"wal/cachebuffers.go", `b.Keep()`, ``}},
		units: []string{"wal"}, test: "TestBufferStaysForEachReaderOfTheCache",
	},
	{
		name:  "buffer: release before Raft has applied",
		why:   "Raft appends or sends an entry whose buffer was reused",
		edits: []edit{{"raftgroup/internal/replica/buffers.go", `held.last != 0 && held.last <= applied`, `held.last != 0`}},
		units: []string{replica}, test: "TestStepReleasesABufferOnlyWhenNobodyCanReadItsEntries",
	},
}
