package timerres

import (
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Waker wakes the runtime at the earliest of its deadlines. The zero value is ready, and safe for concurrent use.
type Waker struct {
	mu        sync.Mutex
	file      *os.File // keeps fd in the runtime's poller; nil before the first Add
	fd        int
	deadlines []time.Time // ascending
	closed    bool
}

// Add reports whether a timer that is due by the deadline will fire on time.
// Call Remove when that timer fires or stops, because later deadlines wait for that.
func (w *Waker) Add(deadline time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed || w.openLocked() != nil {
		return false
	}
	i, _ := slices.BinarySearchFunc(w.deadlines, deadline, time.Time.Compare)
	w.deadlines = slices.Insert(w.deadlines, i, deadline)
	return i > 0 || w.armLocked() == nil
}

// Remove undoes one Add.
func (w *Waker) Remove(deadline time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	i, found := slices.BinarySearchFunc(w.deadlines, deadline, time.Time.Compare)
	if !found {
		return
	}
	w.deadlines = slices.Delete(w.deadlines, i, i+1)
	if i == 0 {
		_ = w.armLocked() // at worst, the next timer fires a millisecond late
	}
}

// Close frees the file descriptor. Add fails afterwards.
func (w *Waker) Close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.file != nil {
		_ = w.file.Close() // it holds no data
	}
	w.file, w.deadlines, w.closed = nil, nil, true
}

func (w *Waker) openLocked() error {
	if w.file != nil {
		return nil
	}
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return err
	}
	w.fd, w.file = fd, os.NewFile(uintptr(fd), "timerfd")
	return nil
}

// armLocked sets the timerfd to the earliest deadline, or stops it if there is none.
func (w *Waker) armLocked() error {
	var spec unix.ItimerSpec
	if len(w.deadlines) > 0 {
		spec.Value = unix.NsecToTimespec(max(time.Until(w.deadlines[0]).Nanoseconds(), 1))
	}
	return unix.TimerfdSettime(w.fd, 0, &spec, nil)
}
