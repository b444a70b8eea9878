package transport

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestHearsOnlyANodeThatHasAnsweredLately(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		mem := newMemNetwork()
		c := memCluster(t, mem)
		a := c.start(c.config(1, newRecorder()))
		c.start(c.config(2, newRecorder()))
		hearsAfterSending := func() bool {
			for range 4 {
				_ = a.Send(nodeID(2), Message{Group: groupID(1), Urgent: true}) // Hears tells whether it has arrived
				time.Sleep(time.Second)
			}
			return a.Hears(nodeID(2))
		}
		if a.Hears(nodeID(2)) || !hearsAfterSending() {
			t.Fatal("the node must be heard once it has answered, and not before")
		}
		if mem.Stall(); hearsAfterSending() {
			t.Error("a silent node is heard")
		}
	})
}
