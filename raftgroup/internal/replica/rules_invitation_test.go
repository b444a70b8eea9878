package replica

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/divergence"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

// invitationScene is one call of TakeSnapshot, which invites the subscriber on node 2.
// That subscriber acts only in calls of state.
type invitationScene struct {
	*scene
	request grouppb.TakeSnapshotRequest
}

func newInvitationScene(t *testing.T) *invitationScene {
	t.Helper()
	tune := func(c *hostenv.Config) {
		c.FeatureLevel = func(id.Node) (uint32, bool) { return uint32(grouplog.Level4), true }
	}
	s := &invitationScene{scene: newScene(t, layout{sites: "aaa", tune: tune})}
	s.beginCall()
	return s
}

// ask sends a request to node 2, and waits for the answer.
func (s *invitationScene) ask(request grouppb.TakeSnapshotRequest) (response *grouppb.TakeSnapshotResponse, err error) {
	s.t.Helper()
	answered := s.call(2, func(ctx context.Context) error {
		response, err = s.replica(2).ServeTakeSnapshot(ctx, &request)
		return nil
	})
	s.await(time.Second, "an answer", func() bool { return *answered })
	return response, err
}

func (s *invitationScene) beginCall() {
	s.t.Helper()
	view, err := s.ask(grouppb.TakeSnapshotRequest{})
	s.must(err)
	s.request = grouppb.TakeSnapshotRequest{Session: s.session(2), After: view.Index, Commits: view.Commits}
}

// poll repeats the invitation for a time, and returns the first refusal.
func (s *invitationScene) poll(d time.Duration) (refusal string) {
	s.t.Helper()
	for until := s.now.Add(d); refusal == "" && s.now.Before(until); s.pass(5 * sceneTick) {
		response, err := s.ask(s.request)
		if err != nil && !errors.Is(err, api.ErrBusy) {
			s.t.Fatal(err)
		}
		refusal = response.GetRefusal()
	}
	return refusal
}

func (s *invitationScene) expectPatience(d time.Duration) {
	s.t.Helper()
	if refusal := s.poll(d); refusal != "" {
		s.t.Fatalf("refused: %s", refusal)
	}
}

func (s *invitationScene) expectRefusal(within time.Duration, part string) {
	s.t.Helper()
	if refusal := s.poll(within); !strings.Contains(refusal, part) {
		s.t.Fatalf("the refusal is %q, want one with %q", refusal, part)
	}
}

// expectHeld lets the subscriber act, and checks the commits of the snapshot that its replica then holds.
func (s *invitationScene) expectHeld(commits uint64) {
	s.t.Helper()
	s.state(2)
	if s.pass(sceneTick); s.status(2).Snapshot.Commits != commits {
		s.t.Fatalf("the snapshot has %d commits, want %d", s.status(2).Snapshot.Commits, commits)
	}
}

func (s *invitationScene) expectEntries(count uint64) {
	s.t.Helper()
	if got := s.replica(1).lastIndex - s.request.After; got != count {
		s.t.Fatalf("the log has %d entries since the call began, want %d", got, count)
	}
}

func TestDescriptionIncludesAllThatIsCommitted(t *testing.T) {
	t.Parallel()
	s := newInvitationScene(t)
	s.holdOnly(link{from: 1, to: 2})
	s.write(1, "second")
	var view *grouppb.TakeSnapshotResponse
	answered := s.call(2, func(ctx context.Context) (err error) {
		view, err = s.replica(2).ServeTakeSnapshot(ctx, &grouppb.TakeSnapshotRequest{})
		return err
	})
	s.holdOnly()
	s.await(time.Second, "an answer", func() bool { return *answered })
	if view.Commits != 2 || len(view.Members) != 3 || len(view.Subscribers) != 3 || view.Subscribers[0].Session != s.session(1) {
		t.Errorf("the view is %v, want two commits, three members, and the oldest of three subscribers first", view)
	}
}

func TestInvitationIsProposedOnce(t *testing.T) {
	t.Parallel()
	s := newInvitationScene(t)
	s.expectPatience(4 * time.Second)
	s.expectEntries(1)
	s.expectHeld(1)
}

func TestHeldSnapshotNeedsNoInvitationUnlessItIsDisputed(t *testing.T) {
	t.Parallel()
	s := newInvitationScene(t)
	s.expectPatience(time.Second)
	s.expectHeld(1)
	s.beginCall()
	s.expectPatience(time.Second)
	s.expectEntries(0)
	s.request.Disputed = s.status(2).Snapshot.Index
	s.expectPatience(time.Second)
	s.expectEntries(1)
}

func TestLaggingReplicaInvitesNobody(t *testing.T) {
	t.Parallel()
	s := newInvitationScene(t)
	ahead := s.request
	ahead.After++
	if _, err := s.ask(ahead); !errors.Is(err, api.ErrBusy) {
		t.Errorf("got %v, want ErrBusy", err)
	}
	s.expectEntries(0)
}

func TestLapsedInvitationIsReplaced(t *testing.T) {
	t.Parallel()
	s := newInvitationScene(t)
	s.expectPatience(time.Second)
	s.pass(3 * time.Second)
	s.expectHeld(0)
	s.expectPatience(time.Second)
	s.expectHeld(1)
}

func TestInvitationIsNotServedAfterARestart(t *testing.T) {
	t.Parallel()
	s := newInvitationScene(t)
	s.expectPatience(time.Second)
	s.players = s.players[:1]
	s.restart(2)
	s.awaitState(5*time.Second, 2, "first")
	s.expectHeld(0)
	s.expectRefusal(time.Second, "has ended")
}

func TestRefusalBindsOnlyItsOwnCall(t *testing.T) {
	t.Parallel()
	s := newInvitationScene(t)
	s.expectPatience(time.Second)
	s.subscriber(2).fails = true
	s.expectHeld(0)
	s.subscriber(2).fails = false
	s.expectRefusal(time.Second, "a bad day")

	s.beginCall()
	s.expectPatience(time.Second)
	s.expectHeld(1)
}

func TestStalledSubscriberIsPassedOver(t *testing.T) {
	t.Parallel()
	s := newInvitationScene(t)
	s.expectPatience(stallLimit - time.Second)
	s.expectRefusal(3*time.Second, "no progress")
	s.expectHeld(0)
}

// The second call joins the first one's invitation, and must not inherit its verdict.
func TestLaterCallGetsItsOwnStallLimit(t *testing.T) {
	t.Parallel()
	s := newInvitationScene(t)
	s.expectPatience(stallLimit - time.Second)
	s.beginCall()
	s.expectPatience(4 * time.Second)
	s.expectHeld(1)
}

func TestSubscriberThatTakesChangesIsAwaited(t *testing.T) {
	t.Parallel()
	s := newInvitationScene(t)
	s.write(1, "second")
	s.beginCall()
	s.expectPatience(stallLimit / 2)
	if change, _, _ := s.subscriber(2).m.Poll(); string(change) != "second" {
		t.Fatalf("the subscriber has taken %q", change)
	}
	s.expectPatience(stallLimit - time.Second)
	s.expectHeld(2)
}

func TestSlowProducerIsAwaited(t *testing.T) {
	t.Parallel()
	s := newInvitationScene(t)
	s.expectPatience(time.Second)
	s.subscriber(2).whileProviding = func() { s.expectPatience(stallLimit + 2*time.Second) }
	s.expectHeld(1)
}

// The producer has no digest for the snapshot, as when the snapshot's round of digests has closed meanwhile.
func TestSnapshotOfACopyThatIsOutvotedMeanwhileIsDropped(t *testing.T) {
	t.Parallel()
	for digests, commits := range map[string]uint64{"aaa": 1, "aba": 0} {
		t.Run(digests, func(t *testing.T) {
			s := newInvitationScene(t)
			s.vote(0, "") // raises the feature level, which takes longer than an invitation lasts
			s.expectPatience(time.Second)
			s.subscriber(2).whileProviding = func() {
				s.write(1, "second")
				s.vote(s.replica(1).lastIndex, digests)
				s.must(s.inStep(s.node(2), func(g *Replica) { // as voteDigests does for a producer with digests of later rounds
					_ = g.sessions.bySession[s.session(2)].voter.Follow(s.session(2), g.state, &g.store.dispute) // the verdict for the subscriber is not under test
				}))
			}
			s.expectHeld(commits)
		})
	}
}

func TestSuspectCopyIsNotInvited(t *testing.T) {
	t.Parallel()
	for name, digests := range map[string]string{"outvoted": "aba", "tied": "ab"} {
		t.Run(name, func(t *testing.T) {
			s := newInvitationScene(t)
			s.vote(s.request.After, digests)
			s.expectRefusal(time.Second, "digests")
		})
	}
}

func TestDisputeIsReportedAfterItsRoundHasClosed(t *testing.T) {
	t.Parallel()
	s := newInvitationScene(t)
	s.expectPatience(time.Second)
	s.expectHeld(1)
	s.vote(s.status(2).Snapshot.Index, "aba")
	for range divergence.Rounds {
		s.vote(s.replica(1).lastIndex, "aba")
	}
	view, err := s.ask(grouppb.TakeSnapshotRequest{})
	if s.must(err); s.replica(2).state.IsSnapshotDisputed() || !view.Disputed {
		t.Errorf("the round is still open, or the view %v lacks the dispute", view)
	}
	s.await(time.Second, "the dispute in the status", func() bool {
		diverged := s.status(1).Divergence
		return diverged != nil && diverged.SnapshotDisputed
	})
}

// vote commits digests for an index, a letter for each node's subscriber.
func (s *invitationScene) vote(index uint64, digests string) {
	s.t.Helper()
	level := grouplog.KindDigest.Level()
	s.await(5*time.Second, "the feature level of digests", func() bool {
		s.must(s.inStep(s.node(1), func(g *Replica) {
			if g.state.Level < level { // the leader drops a raise until it has checked its clock
				proposeOrRetry(g, grouplog.KindFeatureLevel, g.state.Raise(level, hostenv.NodesOf(g.state.Members)...))
			}
		}))
		return s.replica(1).state.Level >= level
	})
	for i := range digests {
		vote := divergence.Vote{Session: s.session(i + 1), Index: index, Sum: divergence.Sum{digests[i]}}
		s.must(s.inStep(s.node(1), func(g *Replica) { s.must(g.proposeRecord(grouplog.KindDigest, vote.Encode())) }))
		s.settle()
	}
}

func TestDropWaitsForTheSnapshotAndForReadersOfTheLog(t *testing.T) {
	t.Parallel()
	s := newInvitationScene(t)
	drop := func() error {
		s.pass(sceneTick)
		_, err := s.ask(grouppb.TakeSnapshotRequest{Commits: s.request.Commits, DropThrough: s.request.After})
		return err
	}
	if err := drop(); !errors.Is(err, api.ErrBusy) {
		t.Fatalf("without the snapshot: %v", err)
	}
	s.replica(2).Post(pinLog{1})
	joiner := id.Node{9} // which never finishes, and must hold nothing back
	s.must(s.replica(1).proposeRecord(grouplog.KindReplicaIntent, &grouppb.ReplicaIntent{Node: joiner[:], Nonce: make([]byte, 16)}))
	s.expectPatience(time.Second)
	s.expectHeld(s.request.Commits)
	if first, second := drop(), drop(); !errors.Is(first, api.ErrBusy) || !errors.Is(second, api.ErrBusy) {
		t.Fatalf("during an export: %v, then %v", first, second)
	}
	s.replica(2).Post(unpinLog{1})
	if err := drop(); !errors.Is(err, api.ErrBusy) {
		t.Fatalf("before the compaction is durable: %v", err)
	}
	if s.must(drop()); len(s.replica(2).state.Intents) != 1 {
		t.Error("no replica is joining")
	}
	if first, err := s.replica(2).store.FirstIndex(); err != nil || first <= s.request.After {
		t.Errorf("the log begins at %d, %v; want it after %d", first, err, s.request.After)
	}
}
