package snapshot

import "github.com/copycat-replication/copycat/internal/vfs"

// writeBackPiece is how much a snapshot has the disk write at a time. Twice as
// much at most waits in the page cache: a sync of a huge file at its end would
// keep the disk from the log store for seconds, and each piece keeps it for a
// millisecond or so.
const writeBackPiece = 1 << 20

// uncachedFrom is the size from which a snapshot does not stay in the page cache when it is made,
// sent or received. Most are never loaded: they only let the log go. Gigabytes of them would push out
// what the program does read, and the kernel takes longer to find new pages than to fill the same few again.
const uncachedFrom = 64 << 20

// writeBack has a file that grows written to the disk, one piece while the next
// one is made.
type writeBack struct {
	awaited, started int64 // up to where
	size             int64 // that the file will have, if that is known
}

// grown is called when the file has been written up to end. An error is one of
// a sync.
func (w *writeBack) grown(f vfs.File, end int64) error {
	// Pieces share no page: to wait for one would else be to wait for the next, which was just started.
	if end -= end % writeBackPiece; end <= w.started {
		return nil
	}
	if err := vfs.StartWriteBack(f, w.started, end-w.started); err != nil {
		return err
	}
	from, to := w.awaited, w.started
	w.awaited, w.started = w.started, end
	if from == to {
		return nil
	}
	if err := vfs.AwaitWriteBack(f, from, to-from); err != nil {
		return err
	}
	if max(w.size, end) >= uncachedFrom {
		vfs.DropCached(f, to)
	}
	return nil
}
