package hashiraft_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/hashiraft"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
)

func TestSnapshotIsRestoredInsteadOfTheLog(t *testing.T) {
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		ctx, id := t.Context(), copycat.NamedID("s")
		g := modelrig.Must(hashiraft.Open(ctx, c.Node(0), id, newTally()))(t)
		applied := g.Apply([]byte("a"), 0)
		modelrig.Is(t, applied.Error(), nil)
		modelrig.Is(t, g.Snapshot(time.Minute).Error(), nil)
		for node := range 3 {
			status, _ := c.Node(node).DataStructureStatus(id)
			modelrig.Equal(t, status.Snapshot, 1)
		}

		fsm := newTally()
		joined := modelrig.Must(hashiraft.Open(ctx, c.Node(1), id, fsm))(t)
		modelrig.Equal(t, fsm.counts, map[string]int{"a": 1})
		modelrig.Equal(t, fsm.restores, 1)
		modelrig.Equal(t, joined.AppliedIndex(), applied.Index())

		modelrig.Is(t, g.Apply([]byte("a"), 0).Error(), nil)
		modelrig.Is(t, joined.Close(ctx), nil)
		modelrig.Is(t, g.Close(ctx), nil)
		modelrig.Is(t, g.Snapshot(0).Error(), copycat.ErrNoSnapshot)
	})
}

// The leader on node 0 is also the first to be asked for the snapshot. A late FSM must find the same leader as the others.
func TestSnapshotDuringAChangeOfLeader(t *testing.T) {
	long.Only(t)
	for name, depose := range map[string]func(*servers, *hashiraft.Leader){
		"resignation": func(s *servers, l *hashiraft.Leader) { modelrig.Is(s.t, l.Resign(s.ctx), nil) },
		"kill":        func(s *servers, _ *hashiraft.Leader) { s.Kill(0) },
		"partition":   func(s *servers, _ *hashiraft.Leader) { time.AfterFunc(4*time.Second, s.Isolate(0)) },
	} {
		for _, delay := range []time.Duration{0, 2 * time.Millisecond, 50 * time.Millisecond, 103 * time.Millisecond} {
			t.Run(fmt.Sprint(name, " after ", delay), func(t *testing.T) {
				simulate(t, 3, func(t *testing.T, s *servers) {
					s.openAll()
					first := s.lead(0)
					s.apply(first, "k=first")
					heir := modelrig.Go(func() (*hashiraft.Leader, error) { return s.groups[1].Lead(s.ctx) })
					s.DelaySnapshots(100 * time.Millisecond)
					call := modelrig.Go(func() (bool, error) { return true, s.groups[2].Snapshot(time.Minute).Error() })
					time.Sleep(delay)
					depose(s, first)
					second := modelrig.Must(heir())(t)
					s.apply(second, "k=,second")
					if _, err := call(); name == "resignation" || !errors.Is(err, copycat.ErrReplicaAway) {
						modelrig.Is(t, err, nil)
					}
					if held := min(s.status(1).Snapshot, s.status(2).Snapshot); held < 2 {
						t.Errorf("a snapshot of %d commits lacks the first claim or its command", held)
					}

					_, leader := s.open(2).LeaderWithID()
					modelrig.Equal(t, leader, "1")
					modelrig.Equal(t, s.fsms[2].values()["k"], "first,second")
					modelrig.Equal(t, s.fsms[2].state.Term, second.Term())
				})
			})
		}
	}
}
