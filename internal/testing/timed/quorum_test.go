//go:build system

package timed_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/fault/quorum"
	"github.com/copycat-replication/copycat/internal/testing/timed"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

func (c *cluster) requireQuorum() context.Context { return quorum.Require(c.ctx()) }

func (c *cluster) expectNoQuorum(what string, err error) {
	c.t.Helper()
	if !errors.Is(err, quorum.ErrLost) || errors.Is(err, context.Canceled) {
		c.t.Errorf("%s: got %v", what, err)
	}
}

func TestQuiescedReplicaNoticesALostQuorum(t *testing.T) {
	for i, role := range []string{"leader", "follower", "learner"} {
		t.Run(role, func(t *testing.T) {
			run(t, func(t *testing.T, c *cluster) {
				c.Nodes[3].Start()
				leader, follower, _ := c.roles()
				node := []int{leader, follower, 3}[i]
				k := c.subscribe(node, 0)
				k.after(0)
				c.Wait(time.Minute, "quiescence", c.isQuiesced)
				wait, stop := k.QuorumContext(quorum.Require(t.Context()))
				defer stop()
				time.Sleep(time.Minute)
				if wait.Err() != nil || !c.isQuiesced() {
					t.Fatalf("with a quorum: %v, quiesced %t", wait.Err(), c.isQuiesced())
				}

				c.isolate(node)
				c.Wait(25*time.Second, "the end of the wait", func() bool { return wait.Err() != nil })
				c.expectNoQuorum("wait", wait.Err())
				_, err := k.ProposeAndWait(c.requireQuorum(), timed.After(0))
				if c.expectNoQuorum("propose", err); !errors.Is(err, api.ErrNeverCommitted) {
					t.Errorf("a refused proposal: %v", err)
				}
				c.expectNoQuorum("send", k.Send(c.requireQuorum(), timed.After(0)))
				c.expectNoQuorum("read", k.ReadBarrier(c.requireQuorum()))
				c.must(k.ReadAtLeast(c.requireQuorum(), k.Position()))

				c.Net.Heal()
				k.expectChanges(1)
				c.Wait(time.Second, "a read", func() bool { return k.ReadBarrier(c.requireQuorum()) == nil })
			})
		})
	}
}

func TestPendingCallsEndWithTheQuorum(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		leader, a, b := c.roles()
		k := c.subscribe(a, 0)
		k.after(0)

		c.isolate(leader) // an election is no loss
		_, err := k.ProposeAndWait(c.requireQuorum(), timed.After(0))
		c.must(err)

		c.isolate(b)
		patient := make(chan error)
		go func() { patient <- k.ReadBarrier(t.Context()) }()
		_, err = k.ProposeAndWait(c.requireQuorum(), timed.After(0))
		if c.expectNoQuorum("propose", err); !errors.Is(err, api.ErrOutcomeUnknown) {
			t.Errorf("a pending proposal: %v", err)
		}

		c.Nodes[3].Start()
		c.expectNoQuorum("read without a replica", c.subscribe(3, 0).ReadBarrier(c.requireQuorum()))
		c.Net.Heal()
		c.must(<-patient)
	})
}
