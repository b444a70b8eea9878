package raftgroup

import (
	"errors"
	"testing"

	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// TestNothingFollowsAConsumeThatFailed: the provider fails, there is no snapshot to go
// back to, and the host shuts down. The consumer gets an error, and no commit behind it.
func TestNothingFollowsAConsumeThatFailed(t *testing.T) {
	t.Parallel()
	s := newSubscription(&Host{}, SubscriptionConfig{Provider: func() ([]byte, error) { return nil, errors.New("no") }}.withDefaults())
	log := makeLog(t, seeded(1), 100)
	g := &Group{store: &groupStorage{log: readable{log: log}}}
	g.mailbox.scheduled = true // it has no host to step it
	g.status.Store(&GroupStatus{})
	s.group.Store(g)
	d := &deliverer{sub: s, group: g, cursor: grouplog.Cursor{State: newTestState()}}
	d.beginRendezvous(&rendezvous{make: true, state: newTestState()})
	close(d.rendezvous.sent)
	s.shut()
	if _, err := s.Consume(); !errors.Is(err, ErrClosed) {
		t.Fatalf("consume: %v", err)
	}
	g.applied.Store(uint64(len(log)))
	if got := d.poll(); got != stepEnd {
		t.Errorf("delivery goes on: step %d", got)
	}
}
