package wal

import (
	"runtime"
	"sync/atomic"
)

// busyStreak is from how many batches without a pause the log of a single group counts as busy.
// Fewer happen where one change follows the other, too: at the follower that the commit did not wait for.
const busyStreak = 4

// load tells from the batches whether the node has other work while one is written. If it has none,
// the committer waits in the system call, which ends sooner; else it leaves its processor to that
// work (see vfs.SetBusy).
type load struct {
	streak int    // batches since the queue was last found empty, up to busyStreak
	last   uint64 // group of the last update
	mixed  bool   // groups take turns: within the last batch, or with the one before
}

// note is told of what each look at the queue has found.
func (l *load) note(batch []queued) {
	l.streak, l.mixed = min(l.streak+1, busyStreak), false
	if len(batch) == 0 {
		l.streak = 0
	}
	for _, q := range batch {
		if q.update != nil && q.update.Group != l.last {
			l.last, l.mixed = q.update.Group, true
		}
	}
}

func (l *load) isBusy() bool { return l.mixed || l.streak == busyStreak }

// committers counts those of all logs in the process, since they share its processors.
var committers atomic.Int32

// areCrowded reports whether so many committers could keep all of Go's processors in system calls while
// one more waits: with several nodes in one process, as in tests and benchmarks. Then another node's
// work is as good a reason to leave the processor as this one's.
func areCrowded(committers int) bool {
	return committers > 1 && committers > runtime.GOMAXPROCS(0) // which takes the scheduler's lock
}
