package hashiraft_test

import (
	"context"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/hashiraft"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
)

// applyPaused begins a command that is proposed only when resume is called. That returns the command's error.
func applyPaused(l *hashiraft.Leader, command string) (resume func() error) {
	resumed := make(chan struct{})
	hashiraft.PauseCommands(l, resumed)
	result := modelrig.Go(func() (bool, error) { return true, l.Apply([]byte(command), 0).Error() })
	time.Sleep(time.Millisecond)
	return func() error {
		close(resumed)
		return modelrig.Err(result())
	}
}

func TestCommandThatIsHeldUntilTheNextTermIsNeverApplied(t *testing.T) {
	simulate(t, 3, func(t *testing.T, s *servers) {
		s.openAll()
		resume := applyPaused(s.lead(0), "k=late")
		s.Isolate(0)
		s.apply(s.lead(1), "k=second")
		s.Heal()
		modelrig.Is(t, s.groups[0].Apply([]byte("k=,plain"), 0).Error(), nil) // the former leader has a new session

		same(t, resume(), raft.ErrLeadershipLost)
		modelrig.Is(t, s.groups[1].Barrier(0).Error(), nil)
		modelrig.Equal(t, s.fsms[1].values()["k"], "second,plain")
	})
}

func TestResignationWaitsForAHeldCommand(t *testing.T) {
	simulate(t, 3, func(t *testing.T, s *servers) {
		s.openAll()
		first := s.lead(0)
		resume := applyPaused(first, "k=first")
		resigned := modelrig.Go(func() (bool, error) { return true, first.Resign(s.ctx) })
		found := modelrig.Go(func() (string, error) {
			_, err := s.groups[1].Lead(s.ctx)
			return s.fsms[1].values()["k"], err
		})
		time.Sleep(500 * time.Millisecond)
		modelrig.Is(t, resume(), nil)
		modelrig.Is(t, modelrig.Err(resigned()), nil)
		modelrig.Equal(t, modelrig.Must(found())(t), "first")
	})
}

func TestVerifyNoticesATermThatEndedWithinItsSession(t *testing.T) {
	simulate(t, 1, func(t *testing.T, s *servers) {
		g := s.open(0)
		l := s.lead(0)
		modelrig.Must(g.Subscription().Propose(s.ctx, hashiraft.Resignation()))(t)
		same(t, l.Verify(0).Error(), raft.ErrNotLeader)
		modelrig.Is(t, l.Context().Err(), context.Canceled)
	})
}

func TestLeaderIsNilUnlessThisProcessLeads(t *testing.T) {
	simulate(t, 3, func(t *testing.T, s *servers) {
		s.openAll()
		expect := func(g *hashiraft.Group, want *hashiraft.Leader) {
			t.Helper()
			modelrig.Equal(t, g.Leader() == want, true)
		}
		expect(s.groups[0], nil)
		first := s.lead(0)
		expect(s.groups[0], first)
		expect(s.groups[1], nil)
		expect(modelrig.Must(hashiraft.Open(s.ctx, s.Node(0), jobs, newLedger()))(t), nil)
		modelrig.Is(t, first.Resign(s.ctx), nil)
		expect(s.groups[0], nil)

		expect(s.groups[1], s.lead(1))
		s.Isolate(1)
		time.Sleep(6 * time.Second)
		expect(s.groups[1], nil)

		expect(s.groups[2], s.lead(2))
		modelrig.Is(t, s.groups[2].Close(s.ctx), nil)
		expect(s.groups[2], nil)
	})
}

func TestLeadFailsUnderAnEndedContext(t *testing.T) {
	simulate(t, 1, func(t *testing.T, s *servers) {
		g := s.open(0)
		s.lead(0)
		ended, cancel := context.WithCancel(s.ctx)
		cancel()
		for range 50 {
			modelrig.Is(t, modelrig.Err(g.Lead(ended)), context.Canceled)
		}
	})
}

func TestResignUnderTheTermsOwnContext(t *testing.T) {
	simulate(t, 3, func(t *testing.T, s *servers) {
		s.openAll()
		first := s.lead(0)
		modelrig.Is(t, first.Resign(first.Context()), nil)

		second := s.lead(1)
		brief, cancel := context.WithTimeout(second.Context(), time.Second)
		defer cancel()
		s.Isolate(1)
		began := time.Now()
		modelrig.Is(t, second.Resign(brief), context.DeadlineExceeded)
		modelrig.Equal(t, time.Since(began), time.Second)
	})
}

// Each request may make these calls.
func TestAskingForTheLeaderAllocatesNothing(t *testing.T) {
	ctx, cluster := t.Context(), copycattest.StartCluster(t, 1) // not in parallel
	g := modelrig.Must(hashiraft.Open(ctx, cluster.Nodes[0], jobs, newLedger(), asCandidate(0)))(t)
	modelrig.Must(g.Lead(ctx))(t)
	modelrig.Equal(t, testing.AllocsPerRun(10_000, func() { g.LeaderWithID(); g.Leader() }), 0)
}

func TestNobodyIsNamedWithoutAQuorum(t *testing.T) {
	for name, c := range map[string]struct {
		profile copycat.Profile
		watcher int // runs no candidate
	}{"voter": {copycat.LAN, 2}, "learner": {copycat.LAN, 3}, "WAN": {copycat.WAN, 2}} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 4, func(t *testing.T, s *servers) {
				s.open(0)
				g := modelrig.Must(hashiraft.Open(s.ctx, s.Node(c.watcher), jobs, newLedger()))(t)
				named := func() raft.ServerID { _, id := g.LeaderWithID(); return id }
				s.lead(0)
				time.Sleep(10 * time.Second)
				modelrig.Equal(t, named(), "0")
				s.Crash(0)
				s.Crash(1)
				time.Sleep(15 * time.Second)
				modelrig.Equal(t, named(), "")

				modelrig.Is(t, s.Start(1), nil)
				s.open(1)
				s.lead(1)
				modelrig.Is(t, g.Barrier(0).Error(), nil)
				modelrig.Equal(t, named(), "1")
			}, func(i int, cfg *copycat.Config) { cfg.Profile, cfg.NonVoting = c.profile, i == 3 })
		})
	}
}

func TestRestartedLeaderNamesItselfOnlyWhenItLeadsAgain(t *testing.T) {
	simulate(t, 3, func(t *testing.T, s *servers) {
		s.openAll()
		s.apply(s.lead(0), "k=x")
		time.Sleep(10 * time.Second)
		for node := range 3 {
			s.Kill(node)
		}
		modelrig.Is(t, s.Start(0), nil)
		fsm := newLedger()
		g := modelrig.Must(hashiraft.Open(copycat.AllowStale(s.ctx), s.Node(0), jobs, fsm, asCandidate(0)))(t)
		named := func() raft.ServerID { _, id := g.LeaderWithID(); return id }
		modelrig.Equal(t, fsm.values()["k"], "x") // so the copy has the old term
		modelrig.Equal(t, named(), "")

		modelrig.Is(t, s.Start(1), nil)
		modelrig.Must(g.Lead(s.ctx))(t)
		modelrig.Equal(t, named(), "0")
	})
}

func TestApplyContextBoundsAHungFSM(t *testing.T) {
	simulate(t, 1, func(t *testing.T, s *servers) {
		fsm := hungLedger{newLedger(), make(chan struct{})}
		defer close(fsm.released)
		g := modelrig.Must(hashiraft.Open(s.ctx, s.Node(0), jobs, fsm, asCandidate(0)))(t)
		l := modelrig.Must(g.Lead(s.ctx))(t)
		for _, apply := range []func(context.Context, raft.Log) raft.ApplyFuture{l.ApplyContext, g.ApplyContext} {
			brief, cancel := context.WithTimeout(s.ctx, time.Second)
			began := time.Now()
			err := apply(brief, raft.Log{Data: []byte("k=x")}).Error()
			cancel()
			modelrig.Is(t, err, context.DeadlineExceeded)
			modelrig.Is(t, err, copycat.ErrOutcomeUnknown)
			modelrig.Equal(t, time.Since(began), time.Second)
		}
	})
}

// The second command is committed too, and waits behind the first.
func TestTimeoutSparesACommittedCommand(t *testing.T) {
	simulate(t, 1, func(t *testing.T, s *servers) {
		fsm := hungLedger{newLedger(), make(chan struct{})}
		g := modelrig.Must(hashiraft.Open(s.ctx, s.Node(0), jobs, fsm, asCandidate(0)))(t)
		l := modelrig.Must(g.Lead(s.ctx))(t)
		results := make(chan error)
		for _, apply := range []func([]byte, time.Duration) raft.ApplyFuture{l.Apply, g.Apply} {
			go func() { results <- apply([]byte("k=x"), time.Second).Error() }()
			time.Sleep(2 * time.Second)
		}
		close(fsm.released)
		modelrig.Is(t, <-results, nil)
		modelrig.Is(t, <-results, nil)
	})
}
