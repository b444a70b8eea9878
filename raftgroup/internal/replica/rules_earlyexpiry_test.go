package replica

import (
	"io"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

// stateless is a state machine that ignores its changes.
type stateless struct{}

func (stateless) Apply(uint64, [][]byte) []any { return nil }
func (stateless) Restore(io.Reader) error      { return nil }

func (stateless) Capture() (func(io.Writer) error, error) {
	return func(io.Writer) error { return nil }, nil
}

// ownerScene has three voters. The learner on node 4 has two sessions with a TTL of a minute, one of which expires early.
type ownerScene struct {
	*scene
	early, leased uint64
}

func newOwnerScene(t *testing.T) *ownerScene {
	t.Helper()
	tune := func(c *hostenv.Config) { c.ElectionTicks = 10 }
	s := &ownerScene{scene: newScene(t, layout{sites: "aaaa", voters: 3, tune: tune})}
	s.leased = s.openSession(false)
	if monitored := s.replica(1).host.owners.Monitored(); len(monitored) > 0 {
		t.Fatalf("a lease has %v monitored", monitored)
	}
	s.early = s.openSession(true)
	s.pass(2 * time.Second)
	return s
}

func (s *ownerScene) openSession(early bool) uint64 {
	s.t.Helper()
	m, err := s.node(4).host.Manual(api.SubscriptionConfig{
		Structure: s.genesis.Group.Structure, Machine: stateless{}, SessionTTL: time.Minute, EarlyExpiry: early,
	})
	s.must(err)
	s.await(5*time.Second, "a session", func() bool { return m.Subscription().SessionID() != 0 })
	return m.Subscription().SessionID()
}

// isLive asks node 2, which follows or leads.
func (s *ownerScene) isLive(session uint64) bool {
	return s.replica(2).state.Sessions.Live[session] != nil
}

func (s *ownerScene) expectExpiry(within time.Duration) {
	s.t.Helper()
	s.await(within, "the early expiry", func() bool { return !s.isLive(s.early) })
	if s.pass(time.Second); !s.isLive(s.leased) {
		s.t.Error("the session with a lease has expired too")
	}
}

func TestRefusalExpiresASessionEarly(t *testing.T) {
	t.Parallel()
	s := newOwnerScene(t)
	s.isolate(4)
	s.node(1).host.PeerRefused(s.node(4).id)
	s.settle()
	s.expectExpiry(0)
	if monitored := s.replica(1).host.owners.Monitored(); len(monitored) > 0 {
		t.Errorf("%v are still monitored", monitored)
	}
}

func TestRestartExpiresASessionEarly(t *testing.T) {
	t.Parallel()
	s := newOwnerScene(t)
	incarnation := s.replica(1).state.Sessions.Live[s.early].Incarnation
	s.node(1).host.PeerUp(s.node(4).id, incarnation)
	if s.pass(time.Second); !s.isLive(s.early) {
		t.Fatal("a new connection with the same process has ended its session")
	}
	s.isolate(4)
	s.node(1).host.PeerUp(s.node(4).id, incarnation+1)
	s.settle()
	s.expectExpiry(0)
}

func TestSilenceExpiresASessionEarly(t *testing.T) {
	t.Parallel()
	s := newOwnerScene(t)
	s.isolate(4)
	s.expectExpiry(1200 * time.Millisecond)
}

func TestNewLeaderHasWatchedTheOwner(t *testing.T) {
	t.Parallel()
	s := newOwnerScene(t)
	s.isolate(1, 4)
	s.await(3*time.Second, "a new leader", func() bool { return s.status(2).IsLeader || s.status(3).IsLeader })
	s.expectExpiry(2 * sceneTick)
}

func TestReplicaThatEndsMonitorsNobody(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*Replica){
		"removed": func(g *Replica) { g.takeOffline(false) },
		"failed":  func(g *Replica) { g.fail(io.ErrUnexpectedEOF) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newOwnerScene(t)
			host := s.replica(2).host
			if len(host.owners.GroupsOf(s.node(4).id)) == 0 {
				t.Fatal("the voter does not monitor the owner")
			}
			s.must(s.inStep(s.node(2), end))
			if monitored := host.owners.Monitored(); len(monitored) > 0 {
				t.Errorf("%v are still monitored", monitored)
			}
		})
	}
}

func TestOldRefusalExpiresNothing(t *testing.T) {
	t.Parallel()
	s := newOwnerScene(t)
	s.node(2).host.PeerRefused(s.node(4).id)
	s.pass(freshRefusal + sceneTick)
	s.must(s.inStep(s.node(1), func(g *Replica) { g.rn.TransferLeader(2) }))
	if s.pass(time.Second); !s.status(2).IsLeader {
		t.Fatal("node 2 does not lead")
	}
	if !s.isLive(s.early) {
		t.Error("the new leader has expired the session")
	}
}

func TestLeaderWithoutQuorumExpiresNothing(t *testing.T) {
	t.Parallel()
	s := newOwnerScene(t)
	end := s.replica(1).lastIndex
	s.isolate(1)
	s.await(2*time.Second, "a suspicion", func() bool { return s.replica(1).host.Silence.Suspects(s.node(4).id) })
	if !s.status(1).IsLeader {
		t.Fatal("the leader has stepped down too early for this test")
	}
	if s.pass(sceneTick); s.replica(1).lastIndex != end {
		t.Error("the leader that is cut off has appended an expiry")
	}
}

// Nothing polls the owner, so its state machine applies nothing.
func TestEarlySessionIsRenewedByTheReplicasProgress(t *testing.T) {
	t.Parallel()
	s := newOwnerScene(t)
	s.write(1, "unapplied")
	if s.pass(90 * time.Second); !s.isLive(s.early) || s.isLive(s.leased) {
		t.Errorf("live: the early session %t, the one with a lease %t", s.isLive(s.early), s.isLive(s.leased))
	}
}
