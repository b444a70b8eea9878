// Package calls measures the blocking calls of a key-value store with locks: puts, gets, pairs of
// lock and unlock, or a work queue's put, take and ack. Each outstanding operation has a goroutine,
// and these callers are spread over all nodes.
package calls
