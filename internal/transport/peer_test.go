package transport

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// Of two processes that run on copies of one data directory, and so come as one
// node and one incarnation, the second is refused, in both directions; it does
// not cut the first one's connections. One that was started once more than the
// first takes over: that is what a restart looks like.
func TestSecondProcessOfOneIncarnationIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := newMemNetwork()
		c := memCluster(t, network)
		h := newRecorder()
		a := c.start(c.config(1, h))
		first := c.start(c.config(2, newRecorder()))
		cfg := c.config(2, newRecorder())
		cfg.Network, cfg.BindAddress, cfg.random = network.Host("copy"), "copy", randomness(77)
		copied := c.start(cfg) // and found where the first was

		if err := first.Send(nodeID(1), numbered(1, 1, 8)); err != nil {
			t.Fatal(err)
		}
		await(t, h.messages, "message")
		for range 10 {
			if _, err := copied.Call(t.Context(), nodeID(1), 1, nil); !errors.Is(err, ErrStaleIncarnation) {
				t.Fatalf("the copy is let in: %v", err)
			}
			if _, err := a.Call(t.Context(), nodeID(2), 1, nil); !errors.Is(err, ErrStaleIncarnation) {
				t.Fatalf("the copy is spoken to: %v", err)
			}
			time.Sleep(2 * a.cfg.BackoffMax)
		}
		if err := first.Send(nodeID(1), numbered(1, 2, 8)); err != nil {
			t.Fatal(err)
		}
		if m := await(t, h.messages, "message"); number(m) != 2 {
			t.Fatal(m)
		}
		for len(h.events) > 0 {
			if e := <-h.events; e.err != nil {
				t.Errorf("the first process is reported: %s", e)
			}
		}

		// What does not say which process it is, as version 1.0 does not, is
		// believed as ever.
		rawNode(t, a, network.Host("nine"), purposeCalls, 3)
		rawNode(t, a, network.Host("ten"), purposeMessages, 3)

		cfg = c.config(2, newRecorder())
		cfg.Network, cfg.BindAddress, cfg.Incarnation = network.Host("again"), "again", 2
		again := c.start(cfg)
		if _, err := again.Call(t.Context(), nodeID(1), 1, nil); err != nil {
			t.Fatal(err)
		}
		if _, err := a.Call(t.Context(), nodeID(2), 1, nil); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * a.cfg.BackoffMax)
		if _, err := first.Call(t.Context(), nodeID(1), 1, nil); !errors.Is(err, ErrStaleIncarnation) {
			t.Fatal(err)
		}
	})
}

// Peers that have gone make room for others; one that is in use does not.
func TestPeersAtRestAreForgotten(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := newMemNetwork()
		c := memCluster(t, network)
		cfg := c.config(1, newRecorder())
		cfg.MaxPeers = 2
		a := c.start(cfg)
		h := newRecorder()
		for n := byte(2); n <= 4; n++ {
			c.start(c.config(n, h))
		}
		send := func(n byte) error {
			err := a.Send(nodeID(n), numbered(1, uint64(n), 8))
			if err == nil {
				await(t, h.messages, "message")
			}
			return err
		}
		for n := byte(2); n <= 3; n++ {
			if err := send(n); err != nil {
				t.Fatal(err)
			}
		}
		for range 2 * forgetAfter { // node 3 stays in use, node 2 does not
			time.Sleep(a.cfg.IdleTimeout / 2)
			if err := send(3); err != nil {
				t.Fatal(err)
			}
		}
		if err := send(4); !errors.Is(err, ErrBusy) {
			t.Fatalf("a third of two peers, with the first only just at rest for long: %v", err)
		}
		time.Sleep(2 * a.cfg.IdleTimeout)
		if err := send(3); err != nil {
			t.Fatal(err)
		}
		if err := send(4); err != nil {
			t.Fatal(err)
		}
		if err := send(3); err != nil || a.findPeer(nodeID(2)) != nil || a.findPeer(nodeID(3)) == nil {
			t.Fatalf("it is not node 2 that was forgotten: %v", err)
		}
		if err := send(2); !errors.Is(err, ErrBusy) {
			t.Fatalf("two peers in use: %v", err)
		}
	})
}
