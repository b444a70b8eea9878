package wal

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/memfs"
)

// Each removal may keep the disk for a while. A batch waits for as many as it needs, and for none that others ask for.
func TestBatchesWaitForFewRemovals(t *testing.T) {
	t.Parallel()
	r := newRolling(t)
	r.fillSpare()
	before := len(r.spareFiles())
	r.log.opts.ReserveBytes = 8 << 10
	r.fs.SetCapacity(r.fs.Used() + 4<<10)
	r.must(Update{Group: r.g, HardState: hard(2, 1, r.last)})
	if n := len(r.spareFiles()); n != before-1 {
		t.Errorf("%d of %d spares are left, where one had to go", n, before)
	}
	r.fs.SetFault(func(op memfs.Op, name string, _, _ int64) error {
		if op == memfs.OpRemove {
			r.noBatchWaitsFor(name)
		}
		return nil
	})
	if !r.log.Yield() || len(r.spareFiles()) > 0 {
		t.Errorf("none was yielded, or not all: %v", r.spareFiles())
	}
}

func (r *rig) noBatchWaitsFor(removed string) {
	if !r.log.writer.mu.TryLock() {
		r.t.Errorf("batches wait while %s is removed", removed)
		return
	}
	r.log.writer.mu.Unlock()
}

// Entries are not refused for want of the room that a spare is just giving back.
func TestBatchWaitsForTheLastSpare(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRolling(t)
		r.fillSpare()
		for r.log.spares.trim(1) {
		}
		r.log.opts.ReserveBytes = 8 << 10
		r.fs.SetCapacity(r.fs.Used() + 4<<10)
		r.fs.SetFault(func(op memfs.Op, _ string, _, _ int64) error {
			if op == memfs.OpRemove {
				time.Sleep(40 * time.Millisecond)
			}
			return nil
		})
		removed := make(chan bool)
		go func() { removed <- r.log.spares.trim(0) }()
		synctest.Wait()
		if err := r.try(Update{Group: r.g, Entries: entries(r.g, r.last+1, r.last+1, 1, rollingSize)}); err != nil {
			t.Error(err)
		}
		<-removed
	})
}
