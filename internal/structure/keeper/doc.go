package keeper

// Design decisions about reopening and undo:
//
//   - A keeper learns of an end before any caller does, and not from Done. Otherwise a retry could get the same dead
//     handle, and a channel subscriber that stopped reading would never be reopened.
//   - The first opening is not retried after ErrDeleted, and passes no barrier. A program that starts on a deleted
//     structure fails visibly, and AllowStale still works.
//   - Only a Durable is reopened after a panic. It panics when its database fails, which may pass. A state machine in
//     memory would replay its history, and panic at the same change.
//   - An undo deletes and then adopts. An atomic swap would need a feature level. It refuses a name that the cluster
//     never had, which is more likely a typo or the wrong cluster. In between, the nodes reserve the name in memory.
//     The reservation names the deleted incarnation, so it needs no release.
//   - An import's leader drops requests for a session until the group has its voters. Only the leader knows whether the
//     copying advances, and subscribers of every release repeat their requests.
