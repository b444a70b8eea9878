package gossip

import (
	"testing"
	"testing/synctest"
	"time"
)

// A node takes no streams while its packets pass, so that it stays alive, and tells of lists that nobody can
// fetch. Requests to it take one sender, and the lists of the others travel as fast as ever.
func TestRequestsToANodeThatTakesNoStreams(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, 3, LAN)
		w.startAll()
		w.wire.dropStreams(wireAddress(2))
		for round := range 10 {
			for _, n := range []int{2, 1} {
				for s := range 100 { // more than packets carry
					w.host(n, 100*round+s, 1)
				}
				w.publish(n)
			}
			w.until(3*time.Second, "the list of the node that is well", func() bool {
				return w.hasListOf(0, 1)
			})
			time.Sleep(3 * time.Second) // virtual time, for requests to pile up
		}
	})
}

// hasListOf reports whether a node knows all that another one hosts.
func (w *town) hasListOf(n, other int) bool {
	g := w.nodes[n]
	g.tracker.mu.RLock()
	defer g.tracker.mu.RUnlock()
	return g.tracker.directory.nodes[w.nodes[other].config.Node].current.countLive() == len(w.lists[other])
}
