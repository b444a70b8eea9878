package timerres

import (
	"fmt"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestWakerFollowsTheEarliestDeadline(t *testing.T) {
	t.Parallel()
	var w Waker
	defer w.Close()
	expect := func(want time.Duration) {
		t.Helper()
		var spec unix.ItimerSpec
		if err := unix.TimerfdGettime(w.fd, &spec); err != nil {
			t.Fatal(err)
		}
		if got := time.Duration(spec.Value.Nano()).Round(time.Hour); got != want {
			t.Fatalf("the timerfd fires in %s, want %s", got, want)
		}
	}
	early, late := time.Now().Add(time.Hour), time.Now().Add(2*time.Hour)
	for _, deadline := range []time.Time{late, early, early} {
		if !w.Add(deadline) {
			t.Fatal("Add failed")
		}
	}
	w.Remove(early)
	expect(time.Hour)
	w.Remove(early)
	expect(2 * time.Hour)
	w.Remove(late)
	expect(0)
	if err := w.file.SetReadDeadline(late); err != nil {
		t.Errorf("the timerfd is not in the runtime's poller: %v", err)
	}
	if w.Close(); w.Add(early) {
		t.Error("Add succeeded after Close")
	}
}

// BenchmarkTimer shows how long a timer of 500 µs takes in an idle process.
func BenchmarkTimer(b *testing.B) {
	const wait = 500 * time.Microsecond
	for _, woken := range []bool{false, true} {
		b.Run(fmt.Sprint("waker=", woken), func(b *testing.B) {
			var w Waker
			defer w.Close()
			for b.Loop() {
				timer := time.NewTimer(wait)
				deadline := time.Now().Add(wait)
				if woken && !w.Add(deadline) {
					b.Fatal("Add failed")
				}
				<-timer.C
				w.Remove(deadline)
			}
		})
	}
}
