package replica

import (
	"errors"
	"log/slog"
	"testing"
	"testing/iotest"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
)

// A subscription that has ended before its attach was stepped is not taken on
// any more: its window is not the step's to touch.
func TestAttachAfterTheEnd(t *testing.T) {
	t.Parallel()
	h := bareRuntime(hostenv.Config{Clock: fixture.FixedClock{}})
	sub := NewSession(h.Env, noOwner{}, api.SubscriptionConfig{})
	g := &Replica{host: h, store: &groupStorage{}}
	m := subscription.NewManual(sub.Subscription)
	m.Leave()
	m.Poll() // ends it
	g.sessions.attach(g, sub)
	if _, attached := m.Group(); attached || len(g.sessions.subs) > 0 {
		t.Fatal("the subscription was taken on")
	}
}

// TestSnapshotFromBeforeTheSession: a subscription has moved to a replica that is far
// behind, and the snapshot which that one installs is older than the subscription's
// session. The session has not ended: the log behind the snapshot opens it.
func TestSnapshotFromBeforeTheSession(t *testing.T) {
	t.Parallel()
	h := bareRuntime(hostenv.Config{})
	h.Node = fixture.NodeN(1)
	g := &Replica{host: h, log: slog.New(slog.DiscardHandler), state: fixture.NewTestState(), now: fixture.T0, store: &groupStorage{}}
	g.restoreActiveState()
	sub := NewSession(h.Env, noOwner{}, api.SubscriptionConfig{})
	sub.prop.Opened(200, fixture.T0)
	sub.prop.Add(grouplog.Proposal{Payload: []byte("under way")}, time.Time{})
	_, n := sub.prop.Next(nil, 1<<10)
	sub.prop.Accepted(n, fixture.T0)
	g.sessions.attach(g, sub)

	g.state.Index = 150
	g.sessions.reconcileAll(g)
	if sub.prop.Session != 200 || sub.prop.Unsettled() != 1 {
		err := nextError(sub)
		t.Fatalf("session %d, %d proposals unsettled, error: %v", sub.prop.Session, sub.prop.Unsettled(), err)
	}
	g.state.Index = 250 // this one would have it, if it lived
	g.sessions.reconcileAll(g)
	if sub.prop.Session != 0 || sub.prop.Unsettled() != 0 {
		t.Fatalf("session %d, %d proposals unsettled, of a session that has ended", sub.prop.Session, sub.prop.Unsettled())
	}
}

// TestNoSessionBesideTheOneGivenUp: a replica has stopped with changes under way, and runs again. One of them
// may still reach a leader, and would be committed behind newer changes, if those had a session before the old
// one is closed.
func TestNoSessionBesideTheOneGivenUp(t *testing.T) {
	t.Parallel()
	h, asks := bareRuntime(hostenv.Config{}), errors.New("a session is asked for")
	h.Random = iotest.ErrReader(asks)
	g := &Replica{host: h, log: slog.New(slog.DiscardHandler), state: fixture.NewTestState(), now: fixture.T0, rn: &raftNode{}, store: &groupStorage{}}
	g.restoreActiveState()
	sub := NewSession(h.Env, noOwner{}, api.SubscriptionConfig{})
	sub.abandonedSession = 7
	g.sessions.resumeSubscription(g, sub)
	if err := nextError(sub); err != nil {
		t.Fatalf("beside the old one: %v", err)
	}
	g.ending.closing = nil // the log has it closed
	g.sessions.openSession(g, sub)
	if err := nextError(sub); !errors.Is(err, asks) {
		t.Errorf("got %v, want %v", err, asks)
	}
}
