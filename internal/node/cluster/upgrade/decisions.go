package upgrade

// Design decisions about open upgrades:
//
//   - The start of an upgrade's week is gossiped. If each node counted its own week, a cluster that replaces machines
//     daily would never finalize.
//   - An upgrade to a level without automatic raises is not opened. Finalizing it would protect nothing, and would
//     claim that a rollback is over while it is still possible.
//   - A restored cluster is final at once, whatever its backup says. It is a new cluster that no older node has run, so an
//     open upgrade would only withhold the newer defaults. To return to an older release, restore the backup with that release.
