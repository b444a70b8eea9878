// Package compat tests that what a release has stored opens whole in this build.
//
// Each release has two files in testdata: RELEASE.tar.gz, the data directory of a one-node
// cluster, and RELEASE.json, what that release reported to be in it. From 2634e33e on,
// RELEASE-structures.* is a second pair with every ready-made structure, and a backup of it.
// From 1ee76937 on, RELEASE-level2.* has lock sets, leases, dead letters, a read delay and encryption.
// From 81b5c418 on, RELEASE-level3.* has PutOnce keys, committed offsets and kept-alive leases, on a node
// that was founded by BootstrapExpect.
// From ed47a612 on, RELEASE-sites.* has the archive and the four nodes of a cluster that holds an open
// upgrade, and whose standby site has been promoted. From ded5c97d on, those nodes have a roster and a
// timeline, and RELEASE-sealed.* has a node and its archive, which a step back of the clock has sealed.
// From cb21e0c4 on, RELEASE-skipped.* has three sites, two of which have skipped a snapshot, and rosters with an unused node.
// From 3601e1d9 on, RELEASE-streams.* has a stream with an empty snapshot, and up to 70ce8ccd a log with an open poll.
// From 9f4a5fb1 on, RELEASE-resume.* has a TypedMachine, a sharded store with a history, and an event log with a consumer.
// Up to 70ce8ccd, RELEASE-newmap.* has a TypedMachine whose log changes a map that its snapshot lacks.
// From b4e89d51 on, RELEASE-level6.* has event logs with each policy for their consumers, and a shard whose idempotency
// keys have windows.
// testdata/generate builds the writers against a release and produces its files. Never regenerate
// them to make a test pass; add those of each new release.
//
// The tests of finalizing and holding an upgrade are here too. They run this build in virtual time, and have
// it advertise an earlier feature level.
//
// The two other release checks need the git history: .ci/apidiff compares the exported API, and
// the TestRelease tests of internal/testing/procrig run the last release and this build in one cluster.
package compat
