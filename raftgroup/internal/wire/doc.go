// Package wire encodes, decodes and validates what hosts exchange: messages between replicas, RPCs and
// their errors, and the replica record. It does no I/O. Raft panics on some messages that a peer can
// send, so each one passes [ValidateMessage] first.
package wire
