// Package calls measures the blocking calls of a key-value store with locks: puts, gets, or pairs of
// lock and unlock. Each outstanding operation has a goroutine, and these callers are spread over all nodes.
package calls
