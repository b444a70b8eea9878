package transport

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestBusyLANIsNotDistant(t *testing.T) {
	t.Parallel()
	var d distance
	d.add(time.Millisecond, nil)
	for range 100 {
		d.add(time.Second, nil)
	}
	if d.isDistant() {
		t.Error("distant despite a round trip of 1 ms")
	}
	d.reset()
	for n := 1; n <= distantSamples; n++ {
		if d.add(distantRTT, nil); d.isDistant() != (n == distantSamples) {
			t.Errorf("after %d samples: distant: %t", n, d.isDistant())
		}
	}
}

func TestDistanceFollowsThePath(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		mem := newMemNetwork()
		c := memCluster(t, mem)
		a := c.start(c.config(1, newRecorder()))
		c.start(c.config(2, newRecorder()))
		heartbeat := numbered(1, 1, 8)
		heartbeat.Urgent = true
		for _, oneWay := range []time.Duration{time.Millisecond, 15 * time.Millisecond, time.Millisecond} {
			mem.SetLatency(hostOf(nodeID(1)), hostOf(nodeID(2)), oneWay)
			for range 30 {
				if err := a.Send(nodeID(2), heartbeat); err != nil {
					t.Fatal(err)
				}
				time.Sleep(100 * time.Millisecond)
			}
			if got := a.Distant(nodeID(2)); got != (2*oneWay >= distantRTT) {
				t.Errorf("at %v each way, distant: %t", oneWay, got)
			}
		}
	})
}
