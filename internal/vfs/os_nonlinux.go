//go:build !linux

package vfs

import "os"

// syncData is a full sync: on macOS os.File.Sync asks for F_FULLFSYNC, and
// nothing less reaches the platter there.
func syncData(f *os.File) error { return f.Sync() }

func preallocate(f *os.File, n int64) (unwritten bool, err error) {
	return false, preallocateZeros(f, n)
}
