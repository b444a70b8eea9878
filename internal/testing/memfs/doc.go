// Package memfs is an in-memory vfs.FS for tests. A simulated crash loses what was not synced,
// and tests can inject errors, a full disk, torn writes and bit flips.
package memfs
