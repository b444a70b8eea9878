//go:build system

package integration

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// termChanges take the lead of some structures from node 0, and return when that node can take part again.
var termChanges = map[string]func(*testing.T, *virtual.Cluster, []snapshotCall){
	"kill": func(_ *testing.T, c *virtual.Cluster, _ []snapshotCall) {
		c.Kill(0)
		time.Sleep(30 * time.Second)
		c.Restart(0)
	},
	"short partition": func(_ *testing.T, c *virtual.Cluster, _ []snapshotCall) {
		defer c.Isolate(0)()
		time.Sleep(6 * time.Second)
	},
	"transfer": func(t *testing.T, c *virtual.Cluster, calls []snapshotCall) {
		for _, call := range calls {
			modelrig.Is(t, c.Process(0).Engine().TransferLeadership(t.Context(), *call.id, nodeOf(t, c.Node(1)).Peers().Self), nil)
		}
	},
}

func TestTakeSnapshotDuringAChangeOfTerm(t *testing.T) {
	t.Parallel()
	for name, change := range termChanges {
		t.Run(name, func(t *testing.T) {
			underEachLoad(t, func(t *testing.T, c *virtual.Cluster) {
				var calls []snapshotCall
				// The fault meets a call as it asks for the commits, invites, awaits the producer, or awaits the replicas.
				for _, ms := range []time.Duration{0, 150, 400, 800} {
					for producer := range 2 {
						calls = append(calls, prepareSnapshotCall(t, c, producer, ms*time.Millisecond))
					}
				}
				c.DelaySnapshots(300 * time.Millisecond)
				var running sync.WaitGroup
				for _, call := range calls {
					for _, limit := range []time.Duration{2 * time.Second, time.Minute} {
						running.Go(func() {
							time.Sleep(time.Second - call.headStart)
							call.run(limit)
						})
					}
				}
				time.Sleep(time.Second)
				change(t, c, calls)
				running.Wait()
				for _, call := range calls {
					call.checkAftermath()
				}
			})
		})
	}
}

// snapshotCall is a call of TakeSnapshot on node 2, for a structure of three changes that node 0 leads.
type snapshotCall struct {
	t         *testing.T
	c         *virtual.Cluster
	id        *copycat.ID
	headStart time.Duration // before the fault
	term      uint64        // likewise
}

func prepareSnapshotCall(t *testing.T, c *virtual.Cluster, producer int, headStart time.Duration) snapshotCall {
	ctx, call := t.Context(), snapshotCall{t: t, c: c, id: copycat.NamedID(fmt.Sprint(producer, " ", headStart)), headStart: headStart}
	modelrig.Is(t, c.Node(0).CreateDataStructure(ctx, call.id, copycat.WithPreferredDataCenter("dc1")), nil)
	modelrig.Must(numberLists.Subscribe(ctx, c.Node(producer), call.id, copycat.WithEarlyExpiry()))(t)
	writer := modelrig.Must(numberLists.Subscribe(ctx, c.Node(2), call.id))(t)
	modelrig.Eventually(t, func() bool { return call.status(0).Role == "leader" && hasVoters(call.status(0), 3) })
	for n := range 3 {
		modelrig.Must(writer.Propose(ctx, n))(t)
	}
	call.term = call.status(0).Term
	return call
}

func (s snapshotCall) status(node int) copycat.StructureStatus {
	status, _ := s.c.Node(node).DataStructureStatus(s.id)
	return status
}

// run checks that the result is true when the call returns. Only a short limit may run out.
func (s snapshotCall) run(limit time.Duration) {
	ctx, cancel := context.WithTimeout(s.t.Context(), limit)
	defer cancel()
	began := time.Now()
	err := copycat.TakeSnapshot(ctx, s.c.Node(2), s.id)
	took := time.Since(began)
	var holders []int
	switch {
	case took > limit:
		s.t.Errorf("a call with a limit of %v has taken %v", limit, took)
	case err == nil:
		holders = []int{0, 1, 2}
	case errors.Is(err, copycat.ErrReplicaAway):
		holders = []int{1, 2}
	case limit == time.Minute || !errors.Is(err, context.DeadlineExceeded):
		s.t.Error(err)
	}
	for _, node := range holders {
		if held := s.status(node).Snapshot; held != 3 {
			s.t.Errorf("the call has returned %v, and node %d holds a snapshot of %d changes", err, node, held)
		}
	}
}

// checkAftermath repeats the call in the new term, and restores the snapshot on each node.
func (s snapshotCall) checkAftermath() {
	t, ctx := s.t, s.t.Context()
	modelrig.Eventually(t, func() bool { return s.status(0).Term > s.term && s.status(0).Leader != "" })
	modelrig.Is(t, copycat.TakeSnapshot(ctx, s.c.Node(2), s.id), nil)
	for node := range 3 {
		modelrig.Equal(t, s.status(node).Snapshot, 3)
		fresh := modelrig.Must(numberLists.Subscribe(ctx, s.c.Node(node), s.id))(t)
		modelrig.Equal(t, modelrig.Must(viewOf(ctx, fresh))(t), []int{0, 1, 2})
	}
}
