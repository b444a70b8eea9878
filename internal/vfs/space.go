package vfs

// Space describes a volume, in bytes.
type Space struct {
	Free uint64 // as FS.Free returns it
	Size uint64 // zero if the file system does not report one
}

// spaceReporter is an FS that also knows the size of its volumes.
type spaceReporter interface {
	Space(dir string) (Space, error)
}

// SpaceOf measures the volume that holds dir. It blocks while the disk hangs.
func SpaceOf(fsys FS, dir string) (Space, error) {
	if r, ok := fsys.(spaceReporter); ok {
		return r.Space(dir)
	}
	free, err := fsys.Free(dir)
	return Space{Free: free}, err
}
