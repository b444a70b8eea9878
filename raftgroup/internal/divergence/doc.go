// Package divergence compares the state digests of a structure's copies. It is pure: a [Tally] is part
// of the applied state, so every replica reaches the same verdict.
//
// Each snapshot request or invitation starts a round. A copy computes its digest at that entry and commits it as a
// vote. The digest with the most votes wins, and the other copies are outvoted. If none has the most,
// all are tied. A snapshot is rejected if its producer has voted and not won.
//
// The votes of an outvoted copy are discounted until it agrees with a winner again. It therefore cannot
// win while the other copies are away.
//
// Neither can a tied copy, since the one that remains may be the wrong one. It produces no snapshots, and
// votes only after a witness has: a copy that is not a suspect, such as one rebuilt from the log. If the two
// differ, its vote is discounted. The voter and the leader apply these rules, so the tally is the same at
// every feature level.
//
// A [Ledger] finds the newest round, whose digest a copy that replays the log must reach.
package divergence
