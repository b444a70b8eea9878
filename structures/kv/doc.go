// Package kv is a replicated ordered map with transactions, expiring keys, leases, fences and watches.
//
// Keys are non-empty strings of arbitrary bytes, in byte order. Every [Map] holds all entries in memory
// and serves reads from there. Reads are linearizable unless the caller passes another copycat.ReadLevel.
//
// The map has a revision, which starts at 0 and grows by one with each call or expiry that changes
// something. All changes of a batch or transaction share one revision.
//
// A write that returns an error has changed nothing, unless the error matches
// structures.ErrOutcomeUnknown. Package structures has the other shared errors and the size limits.
// docs/structures/kv.md is the guide.
package kv
