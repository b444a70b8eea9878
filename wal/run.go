package wal

import (
	"errors"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/internal/sys/wakeup"
)

// idleSeal is how long nothing is written before the committer seals.
const idleSeal = 50 * time.Millisecond

// busySeal is after how long it seals where there is no such pause. A trickle takes hours to fill a
// segment, and damage in that would leave all groups that rest without a proof: see sealLocked.
const busySeal = 10 * time.Second

// spaceEvery is how often the committer looks at the free space at least, while
// it writes. Others who write 2 GB/s take a fifth of the default reserve in it.
const spaceEvery = 20 * time.Millisecond

// runners are the goroutines that Start starts: the committer, which flushes
// when something is queued and seals when it is idle; the reclaimer,
// which frees segments beside it, so that a slow cold store delays no commit;
// and one that removes spares which are not needed.
type runners struct {
	mu      sync.Mutex
	started bool
	stopped bool
	done    chan struct{}
	work    chan struct{}
	reclaim chan struct{}
	wg      sync.WaitGroup
}

func (r *runners) init() {
	r.done = make(chan struct{})
	r.work = make(chan struct{}, 1)
	r.reclaim = make(chan struct{}, 1)
}

func (r *runners) wake() {
	wakeup.Send(r.work)
}

func (r *runners) wakeReclaim() {
	wakeup.Send(r.reclaim)
}

// sleep waits for a time, which may be none; false: the goroutines are to end.
func (r *runners) sleep(d time.Duration) bool {
	if d > 0 {
		select {
		case <-r.done:
		case <-time.After(d):
		}
	}
	select {
	case <-r.done:
		return false
	default:
		return true
	}
}

// stop ends the goroutines and waits for them.
func (r *runners) stop() {
	r.mu.Lock()
	if !r.stopped {
		r.stopped = true
		close(r.done)
	}
	r.mu.Unlock()
	r.wg.Wait()
}

// Start starts the goroutines that commit and reclaim; Close stops them. Without it
// the caller calls Flush, Seal and Reclaim itself, as a simulation does.
func (l *Log) Start() {
	r := &l.run
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.started || r.stopped {
		return
	}
	r.started = true
	r.wg.Go(l.writer.commitLoop)
	r.wg.Go(l.reclaimer.reclaimLoop)
	r.wg.Go(l.spares.trimLoop)
}

func (w *writer) commitLoop() {
	r := &w.run
	idle := time.NewTimer(idleSeal)
	defer idle.Stop()
	var looked, unsealedSince time.Time
	seal := func() {
		unsealedSince = time.Time{}
		if err := w.seal(); err != nil {
			w.logger.Warn("wal: seal", "error", err)
		}
	}
	for {
		select {
		case <-r.done:
			return
		case <-r.work:
			for {
				now := time.Now()
				look := now.Sub(looked) >= spaceEvery
				if look {
					looked = now
				}
				n, err := w.flush(look)
				if err != nil && !errors.Is(err, ErrDiskFull) {
					w.logger.Debug("wal: flush", "error", err)
				}
				if n == 0 || !r.sleep(0) { // Close sees to the rest
					break
				}
				if unsealedSince.IsZero() {
					unsealedSince = now
				} else if now.Sub(unsealedSince) >= busySeal {
					seal()
				}
			}
			idle.Reset(idleSeal)
		case <-idle.C:
			seal()
		}
	}
}

func (r *reclaimer) reclaimLoop() {
	look, retry := time.NewTicker(lookEvery), time.NewTicker(spareTime)
	defer look.Stop()
	defer retry.Stop()
	r.keepBallast()
	segments := r.count.segments.Load()
	for {
		select {
		case <-r.run.done:
			return
		case <-look.C:
			if !r.look() {
				continue
			}
		case <-retry.C:
			r.cold.retry()
		case <-r.run.reclaim:
			if made := r.count.segments.Load(); made != segments {
				segments = made
				r.keepBallast()
			}
		}
		for more := true; more; {
			var pause time.Duration
			var err error
			if more, pause, err = r.pacedReclaim(); err != nil {
				r.logger.Warn("wal: reclaim", "error", err)
				break
			}
			if !r.run.sleep(pause) {
				return
			}
		}
	}
}
