package catalog

import (
	"context"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// removingEngine counts the replicas that it is to remove.
type removingEngine struct {
	*fakeEngine
	removed int
}

func (e *removingEngine) RemoveEnded(context.Context, id.Group) error {
	e.removed++
	return nil
}

// TestConsumerThatStoodStill: a process is frozen while a consumer reads the last commits of a deleted structure.
// That does not use up its time.
func TestConsumerThatStoodStill(t *testing.T) {
	t.Parallel()
	e := &removingEngine{fakeEngine: newFakeEngine()}
	s, err := build(Config{Node: nodeID(1), Engine: e, Network: fakeNetwork{}, Directory: fakeDirectory{}, Clock: wallClock{}})
	if err != nil {
		t.Fatal(err)
	}
	defer s.cancel()
	g := &api.GroupStatus{Group: id.Group{Structure: structure(1)}, Deleted: true, Subscriptions: 1}
	st, now := newSweepState(), time.Now()
	st.ended[g.Group] = &endedGroup{seen: now, marked: true}
	sweepAfter := func(d time.Duration) {
		now = now.Add(d)
		if err := s.sweeper.finishDeletions(st, []*api.GroupStatus{g}, now); err != nil {
			t.Fatal(err)
		}
	}
	if sweepAfter(time.Hour); e.removed > 0 {
		t.Fatal("removed at once")
	}
	for range consumerPatience {
		sweepAfter(s.cfg.Patience)
	}
	if e.removed == 0 {
		t.Error("never removed")
	}
}
