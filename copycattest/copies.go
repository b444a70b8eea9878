package copycattest

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// snapshotInterval is how often InjectFaults requests snapshots.
const snapshotInterval = 3 * time.Second

// A node is cut off for fallBehindFor, every fallBehindGap on average.
const fallBehindFor, fallBehindGap = 5 * snapshotInterval, 20 * time.Second

// fallBehind isolates a node until it has missed some snapshots, or ctx ends. Only then is Restore called on a copy
// that has state, and most of the other faults are too short for that.
func fallBehind(ctx context.Context) virtual.Fault {
	return virtual.Fault{Name: "fall-behind", Inject: func(_ context.Context, c *virtual.Cluster, s virtual.Strike) {
		defer c.Isolate(s.Node)()
		virtual.Sleep(ctx, fallBehindFor)
	}}
}

// takeSnapshots requests snapshots until stop is called. Lowering Config.SnapshotEntries instead would miss the
// structures that exist already, and would change the tests that inject no faults.
func (s *Simulation) takeSnapshots(interval time.Duration) (stop func()) {
	for i := range s.c.Len() {
		if s.c.Config(i).SnapshotEntries != 0 {
			return func() {}
		}
	}
	ctx, cancel := context.WithCancel(s.t.Context())
	var requester sync.WaitGroup
	requester.Go(func() {
		for virtual.Sleep(ctx, interval) {
			for _, p := range s.c.Running() {
				if n, err := node.Of(p.Node); err == nil {
					n.Host().RequestSnapshots()
				}
			}
		}
	})
	return func() {
		cancel()
		requester.Wait()
	}
}

// watchCopies fails the test when a state machine fails or copies diverge, once for each of the two. It follows the
// nodes' logs, because a restart or a new subscription clears the conditions. stop reports the conditions that are left.
func (s *Simulation) watchCopies() (stop func()) {
	var failed, diverged sync.Once
	report := func(name string, err error) {
		switch {
		case errors.Is(err, copycat.ErrDiverged):
			diverged.Do(func() { s.t.Errorf("copycattest: %s has found that copies have diverged: %v", name, err) })
		case errors.Is(err, copycat.ErrStateMachine):
			failed.Do(func() { s.t.Errorf("copycattest: a state machine on %s has failed: %v", name, err) })
		}
	}
	unwatch := s.c.OnError(report)
	return func() {
		unwatch()
		for _, p := range s.c.Running() {
			status := p.Node.Status()
			for _, c := range status.Conditions {
				if c.Kind == copycat.ConditionDiverged || c.Kind == copycat.ConditionStateMachineFailed {
					report(status.NodeName, c.Cause)
				}
			}
		}
	}
}
