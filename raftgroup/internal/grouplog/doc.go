// Package grouplog says what the log of a raft group means: the format of its
// entries, and what they come to.
//
// [State] is the applied state as of one entry: which proposals count, who the
// members are, which snapshot is due and which is the newest. It is a pure function
// of the log, so it is the same on every replica. It never looks into a payload. Its
// fields are there to be read: only [State.Apply] changes them.
//
// Two more parts stand on it. A [Cursor] walks over the log for one subscription, and
// says what to deliver. A [Proposer] is the sending end of a session: it numbers
// changes, packs them into batches, and learns from the log what became of them.
//
// Nothing here has a clock, a lock, a goroutine, or does I/O.
//
// Where to look, in this order: entry.go, state.go, session.go, membership.go,
// options.go, rebuilt.go, digest.go, codec.go, cursor.go, proposer.go, proposer_age.go, flow.go,
// termhistory.go.
//
// level.go has the feature level, and sessionevents.go the session events that state machines see.
// fork.go rewrites a history for a restore, and epoch.go keeps its numbers from repeating.
// share.go lets the cursors of one replica share their session tables.
// readdelay.go has the read delay that is in force, and share.go the tables that cursors share.
// gatedoptions.go lists the options that need a feature level, and voterlist.go says how replicas agree on one of them.
// proxy.go marks the sessions that a node holds for the copycat command, and earlyexpiry.go those without a lease.
// optional.go says which snapshots other data centers may skip, and typedmark.go marks the entries of a TypedMachine.
// outline.go shortens a batch to what the state needs of it, for the replay after a restart.
// keys.go has the keys of an encrypted structure, and cipher.go encrypts and decrypts its entries.
package grouplog
