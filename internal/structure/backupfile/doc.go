// Package backupfile reads and writes the container of a backup: a checksummed stream with one
// section for each structure. It does not interpret the sections.
//
// # Format
//
// Integers are little-endian. A backup starts with "\x89CCBKUP\n", a 32-bit version and a checksum. Each frame has a
// kind byte, a 32-bit length, a body of at most 256 KiB and a checksum. Every checksum is the CRC-32C of the whole
// stream so far, without the earlier checksums, so it also detects missing and reordered frames.
//
//	1 Header   Cluster ID, 64-bit start time in Unix nanoseconds, 32-bit number of structures
//	2 Begin    Structure ID, 64-bit size estimate
//	3 Data     The next bytes of that structure
//	4 End      Empty
//	5 Abandon  Empty. Voids everything since Begin.
//	6 Deleted  ID of a structure that was deleted during the backup
//	7 Trailer  Empty. Required, and last.
//	8 Failure  Why the backup failed, as text
//	9 Extra    Empty. One structure more than the header counts: a shard that was added during the backup.
//
// raftgroup/internal/export/stream.go defines a structure's data. A sharded store's map precedes its shards, which are
// in order. Readers also accept the ID order of feature level 1. TestGoldenBackup restores a file of version 1.
//
// # What a restore changes
//
// A restore keeps indexes, log times and the session table, so the log is deduplicated as in the original. It replaces
// membership and snapshot entries by no-ops, and appends the expiry of every session (raftgroup/internal/grouplog/fork.go).
// A snapshot restored into a running cluster has incarnation 0, because the catalog assigns the real one afterwards.
package backupfile
