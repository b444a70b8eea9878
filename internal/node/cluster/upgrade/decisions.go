package upgrade

// Design decisions about open upgrades:
//
//   - The start of an upgrade's week is gossiped. If each node counted its own week, a cluster that replaces machines
//     daily would never finalize.
//   - An upgrade to a level without automatic raises is not opened. Finalizing it would protect nothing, and would
//     claim that a rollback is over while it is still possible.
//   - Only a restored directory also takes its final level from its structures, because older backups do not record it.
//     Elsewhere the levels are known only after the log is replayed, and by then one call of a newer feature could have
//     finalized the upgrade for all structures.
