package wal

import (
	"fmt"
	"io"
	"time"

	"github.com/copycat-replication/copycat/internal/vfs"
)

// diskPatience is for how long the disk may refuse to read something before that is taken for lost:
// longer than a controller's reset or a path's failover, which Linux gives 30 s.
const diskPatience = time.Minute

// waited is how much of the time between two attempts counts for diskPatience: the process may have stood still,
// and then the disk has had no more than two chances.
func waited(between time.Duration) time.Duration { return min(between, diskPatience/2) }

// diskWatch is what a recovery knows of reads that the disk has refused. What recovery concludes from a page
// that it does not get is final: the next segment's head says which groups are set aside, and lacks those
// that were not found. So it must tell a bad sector from a disk that is away.
type diskWatch struct {
	refusedFor time.Duration // see waited; zero again if the disk has given in
	warned     bool
	last       *DamageError // of the pages
	pages      int64        // that were given up
	failure    error        // they are too many for bad sectors
}

// insistentFile is a file whose reads are tried again for diskPatience. When one has been given up, the
// others in this recovery are not: bad sectors seldom come alone.
type insistentFile struct {
	vfs.File
	recovery *recovery
}

func (f insistentFile) ReadAt(b []byte, off int64) (int, error) {
	l, disk := f.recovery.l, &f.recovery.disk
	const firstPause = time.Millisecond // of a disk that refuses one read in ten, gigabytes are still to be read
	var refusedAt time.Time
	for pause := firstPause; ; pause = min(2*pause, time.Second) {
		n, err := f.File.ReadAt(b, off)
		if err == nil || err == io.EOF || n == len(b) {
			if pause > firstPause {
				disk.refusedFor = 0
			}
			return n, err
		}
		if !refusedAt.IsZero() {
			disk.refusedFor += waited(time.Since(refusedAt))
		}
		refusedAt = time.Now()
		if !disk.warned {
			disk.warned = true
			l.logger.Warn("wal: the disk refuses a read, which is tried again", "dir", l.dir, "for", diskPatience, "error", err)
		}
		if disk.refusedFor >= diskPatience {
			return n, err
		}
		time.Sleep(pause)
	}
}

// maxUnreadable is how many bytes may be bad sectors; a quarter of a segment at most.
const maxUnreadable = 256 << 10

// unreadable reports a page that is given up.
func (r *recovery) unreadable(d *DamageError) {
	r.report(d)
	r.disk.last = d
	if r.disk.pages++; r.disk.pages*readPage > min(maxUnreadable, r.l.opts.SegmentSize/4) {
		r.giveUp()
	}
}

// giveUp fails the recovery, if the disk has refused any page.
func (r *recovery) giveUp() {
	if d := r.disk.last; d != nil {
		r.disk.failure = fmt.Errorf("wal: %d pages in %s cannot be read, and nothing is changed there: %s: %w", r.disk.pages, r.l.dir, d.File, d.Err)
	}
}
