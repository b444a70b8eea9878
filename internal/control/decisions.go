package control

// Design decisions about commands:
//
//   - The copycat command produces the snapshots of structures that no program has open, because a node's binary may
//     not include the structure's package.
//   - A subscriber checks its disk before it accepts a write from the copycat command, because once the write is
//     proposed, the command cannot safely retry it on another node.
//   - A node keeps all its superseded replicas while any of them holds changes that the cluster has lost, because a
//     backup of those changes needs the catalog's names and every shard of a store.
//   - A command that lists a large map downloads the whole map, because pages fetched from a subscriber could come from
//     different revisions.
