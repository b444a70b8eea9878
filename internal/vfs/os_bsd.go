//go:build darwin || freebsd

package vfs

import "golang.org/x/sys/unix"

func volumeSpace(dir string) (Space, error) {
	var st unix.Statfs_t
	if err := ignoringEINTR(func() error { return unix.Statfs(dir, &st) }); err != nil {
		return Space{}, err
	}
	free := max(int64(st.Bavail), 0) // FreeBSD counts below zero inside root's reserve
	return Space{Free: uint64(free) * uint64(st.Bsize), Size: st.Blocks * uint64(st.Bsize)}, nil
}
