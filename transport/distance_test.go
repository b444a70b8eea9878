package transport

import (
	"testing"
	"time"
)

func TestBusyLANIsNotDistant(t *testing.T) {
	t.Parallel()
	var d distance
	d.add(time.Millisecond)
	for range 100 {
		d.add(time.Second)
	}
	if d.isDistant() {
		t.Error("distant despite a round trip of 1 ms")
	}
	d.reset()
	for n := 1; n <= distantSamples; n++ {
		if d.add(distantRTT); d.isDistant() != (n == distantSamples) {
			t.Errorf("after %d samples: distant: %t", n, d.isDistant())
		}
	}
}
