package replica

import "testing"

// TestTickRides: in a group with work a tick waits for the next step, and no
// longer than until the next tick.
func TestTickRides(t *testing.T) {
	t.Parallel()
	m := mailbox{busy: true}
	if due := m.tick(0); due || m.ticks != 1 {
		t.Fatalf("after work: due %v with %d ticks", due, m.ticks)
	}
	if due := m.tick(0); !due || m.ticks != 2 {
		t.Fatalf("a tick later: due %v with %d ticks", due, m.ticks)
	}
}

// TestLateTickDoesNotWait: the next one may be as late, and a leader's followers do not wait for two.
func TestLateTickDoesNotWait(t *testing.T) {
	t.Parallel()
	if m := (&mailbox{busy: true}); !m.tick(1) {
		t.Error("a tick waits, although the one before it was missed")
	}
}
