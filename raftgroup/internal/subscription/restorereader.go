package subscription

import (
	"io"
	"sync/atomic"

	"github.com/copycat-replication/copycat/internal/ability"
)

// watchedReader is what Restore reads. It keeps the error of its source, which the user's code may
// wrap, or hide. It also shows that a long Restore is not stalled.
type watchedReader struct {
	from      io.Reader
	size      int64
	err       error
	restoring atomic.Pointer[machine] // nil unless Restore runs
}

var _ ability.SizedReader = (*watchedReader)(nil)

// Size implements ability.SizedReader.
func (r *watchedReader) Size() int64 { return r.size }

// Read implements io.Reader.
func (r *watchedReader) Read(p []byte) (int, error) {
	n, err := r.from.Read(p)
	if err != nil && err != io.EOF { //nolint:errorlint // io.Reader's contract
		r.err = err
	}
	if m := r.restoring.Load(); m != nil && n > 0 {
		m.noteProgress()
	}
	return n, err
}

// snapshotReader is the watchedReader of a snapshot, and not of the base.
type snapshotReader struct {
	*watchedReader
	commits uint64
}

var _ ability.SnapshotReader = snapshotReader{}

// Commits implements ability.SnapshotReader.
func (r snapshotReader) Commits() uint64 { return r.commits }
