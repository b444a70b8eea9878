package replica

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
)

// neighborScene has voters in three distant sites. Node 4 is a learner, and node 2 is the voter beside it.
func neighborScene(t *testing.T) *scene {
	t.Helper()
	const sites = "abcb"
	return newScene(t, layout{sites: sites, voters: 3, tune: func(c *hostenv.Config) {
		own := sites[nodeNumber(c.Node)-1]
		c.Distant = func(other id.Node) bool { return sites[nodeNumber(other)-1] != own }
		c.RTT = func(id.Node) (time.Duration, bool) { return sceneTick, true }
		c.FeatureLevel = func(id.Node) (uint32, bool) { return uint32(grouplog.Level2), true }
	}})
}

// readPoint makes a ReadIndex request, which must end before any time passes.
func (s *scene) readPoint(n int) (point subscription.ReadPoint, err error) {
	s.t.Helper()
	ended := s.call(n, func(ctx context.Context) error {
		point, err = s.replica(n).Source().ReadIndex(ctx)
		return nil
	})
	if !*ended {
		s.t.Fatalf("the read on node %d waits", n)
	}
	return point, err
}

// expectCurrentRead is expectNoStaleRead for a read that must succeed.
func (s *scene) expectCurrentRead(reader, writer int) {
	s.t.Helper()
	point, err := s.readPoint(reader)
	if written := s.replica(writer).Source().Applied(); err != nil || point.Index < written {
		s.t.Errorf("node %d reads at index %d (error: %v), after node %d has applied entry %d", reader, point.Index, err, writer, written)
	}
}

// expectConflictingRead checks that a read fails, because the leader finds that the reader has another history.
func (s *scene) expectConflictingRead(reader int) {
	s.t.Helper()
	if point, err := s.readPoint(reader); err == nil {
		s.t.Fatalf("node %d reads %q at index %d", reader, s.state(reader), point.Index)
	}
	if !slices.ContainsFunc(s.leader().host.Conflicts(), func(c api.Conflict) bool { return c.Peer == s.node(reader).id }) {
		s.t.Errorf("the leader reports no conflict with node %d", reader)
	}
}

// takeImages copies some nodes' disks. restore restarts these nodes from the copies, so that they lose synced writes.
func (s *scene) takeImages(nodes ...int) (restore func()) {
	images := make(map[int]*memfs.FS)
	for _, n := range nodes {
		images[n] = s.node(n).fs.CrashClone(memfs.KeepAll)
	}
	return func() {
		for _, n := range nodes {
			s.crash(n)
			s.node(n).fs = images[n]
		}
		for _, n := range nodes {
			s.must(s.node(n).start())
		}
		s.settle()
	}
}

// This is the shortcut that the other tests in this file restrict.
func TestReadThroughANeighborNeedsNoHeartbeat(t *testing.T) {
	t.Parallel()
	s := neighborScene(t)
	s.holdOnly(link{})
	s.expectCurrentRead(4, 1)
}

// The other two voters have committed a change that has not reached the neighbor's site.
func TestNeighborAsksTheLeader(t *testing.T) {
	t.Parallel()
	s := neighborScene(t)
	s.holdOnly(link{to: 2}, link{to: 4})
	s.write(1, "new")
	s.expect(1, "first new")
	s.expectCurrentRead(4, 1)
}

func TestLearnerAsksTheLeaderAfterARefusal(t *testing.T) {
	t.Parallel()
	t.Run("the neighbor cannot reach the leader", func(t *testing.T) {
		s := neighborScene(t)
		s.cuts = []link{{from: 2, to: 1}}
		s.write(1, "new")
		s.expectCurrentRead(4, 1)
	})
	t.Run("the neighbor is behind the learner", func(t *testing.T) {
		s := neighborScene(t)
		s.holdOnly(link{to: 2})
		s.write(1, "new")
		s.awaitState(time.Minute, 4, "first new")
		s.expect(2, "first")
		s.expectCurrentRead(4, 1)
	})
}

// Without the leader's time, the learner would read keys that have expired.
func TestReadThroughANeighborHasTheLogTime(t *testing.T) {
	t.Parallel()
	s := neighborScene(t)
	s.setReadDelay() // raises the group to a level with log time
	s.pass(3 * time.Second)
	s.holdOnly(link{}) // only the neighbor can get an answer
	point, err := s.readPoint(4)
	if got := time.Unix(0, point.Time); err != nil || !got.Equal(s.now) {
		t.Errorf("the log time is %v (error: %v), want %v", got.UTC(), err, s.now)
	}
}

// All voters have lost a change that the learner has applied, and have committed another entry at its index. The leader
// would check only the neighbor's position, so the neighbor must compare the learner's with its own log.
func TestNeighborRefusesALearnerWithAnotherHistory(t *testing.T) {
	t.Parallel()
	s := neighborScene(t)
	restore := s.takeImages(1, 2, 3)
	s.write(1, "lost")
	s.expect(4, "first lost")
	s.holdOnly(link{to: 4}, link{from: 4})
	restore()
	s.elect(1, 2, 3)
	s.expectConflictingRead(4)
}

// Nodes 1 and 3 have lost a change that the learner has applied. The neighbor has the entry, but does not know that it
// is committed. Only the learner's position can tell the leader of the loss.
func TestNeighborForwardsTheLearnersPosition(t *testing.T) {
	t.Parallel()
	s := neighborScene(t)
	restore := s.takeImages(1, 3)
	s.holdOnly(link{kind: "answers"}, link{kind: "hints"})
	s.write(1, "lost")
	s.holdOnly(link{to: 2})
	s.awaitState(time.Minute, 4, "first lost")
	s.expect(2, "first")
	s.holdOnly(link{to: 2}, link{from: 2}, link{to: 4}, link{from: 4})
	restore()
	s.elect(1, 3)
	s.expectConflictingRead(4)
}
