//go:build system

package timed_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/timed"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// abandon proposes a change and gives up after d. It reports whether the outcome is unknown.
func (k client) abandon(d time.Duration) bool {
	k.c.t.Helper()
	ctx, cancel := context.WithTimeout(k.c.ctx(), d)
	defer cancel()
	_, err := k.ProposeAndWait(ctx, timed.After(0))
	if errors.Is(err, api.ErrOutcomeUnknown) {
		return true
	}
	k.c.must(err)
	return false
}

func (k client) expectChanges(want uint64) {
	k.c.t.Helper()
	if got := k.read().Changes; got != want {
		k.c.t.Fatalf("%d changes, want %d", got, want)
	}
}

func TestAbandonedProposalIsNotSentAgain(t *testing.T) {
	for role := range 2 {
		t.Run([]string{"leader", "follower"}[role], func(t *testing.T) {
			run(t, func(_ *testing.T, c *cluster) {
				leader, _, _ := c.roles()
				node := (leader + role) % 3
				k := c.subscribe(node, 0)
				k.after(0)
				c.isolate(node)
				c.must(k.Send(c.ctx(), timed.After(0)))
				k.abandon(100 * time.Millisecond) // it has left
				time.Sleep(10 * time.Second)
				k.abandon(100 * time.Millisecond) // it finds no leader
				c.must(k.Send(c.ctx(), timed.After(0)))
				c.Net.Heal()
				k.after(0)
				k.expectChanges(4)
				c.Wait(time.Minute, "quiescence", c.isQuiesced)
			})
		})
	}
}

// Proposals are given up at every stage, on a network that delays and loses messages.
func TestReadSettlesAbandonedProposals(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		_, follower, _ := c.roles()
		k := c.subscribe(follower, 0)
		k.after(0)
		c.Net.SetLatency(20 * time.Millisecond)
		c.Net.SetLoss(0.1)
		outcomes := map[string]int{}
		for i := range 150 {
			before := k.State().Changes
			unknown := k.abandon(time.Duration(1+i%50) * time.Millisecond)
			seen := k.read().Changes
			outcomes[fmt.Sprint(unknown, seen-before)]++
			k.after(0) // changes keep their order, so the abandoned one cannot follow
			k.expectChanges(seen + 1)
		}
		if outcomes["true 0"] == 0 || outcomes["true 1"] == 0 {
			t.Errorf("unknown outcomes should go both ways: %v", outcomes)
		}

		c.Net.SetLoss(0)
		k.read()
		time.Sleep(time.Second)
		applied := c.status(follower).Commit
		k.read()
		time.Sleep(time.Second)
		if now := c.status(follower).Commit; now != applied {
			t.Errorf("a read moved the log from %d to %d", applied, now)
		}
	})
}

func TestClosedSessionCommitsNothing(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		leader, a, b := c.roles()
		proposer, closer := c.subscribe(a, 0), c.subscribe(b, 0)
		session := proposer.session().ID()
		_, err := proposer.ProposeInSession(c.ctx(), session, timed.After(0))
		c.must(err)

		c.isolate(a)
		failures := make(chan error, 3)
		propose := func() {
			_, err := proposer.ProposeInSession(c.ctx(), session, timed.After(0))
			failures <- err
		}
		go propose() // it leaves
		c.must(closer.CloseSession(c.ctx(), session))
		time.Sleep(10 * time.Second)
		go propose() // it finds no leader
		time.Sleep(time.Second)
		c.Net.Heal()
		proposer.read()
		propose()
		for range cap(failures) {
			if err := <-failures; !errors.Is(err, api.ErrNeverCommitted) && !errors.Is(err, api.ErrProposalExpired) {
				t.Errorf("got %v", err)
			}
		}
		proposer.after(0)
		closer.expectChanges(2)

		c.must(closer.CloseSession(c.ctx(), session))
		c.must(closer.CloseSession(c.ctx(), 1<<40))
		if err := closer.CloseSession(c.ctx(), c.subscribe(leader, time.Minute).session().ID()); !errors.Is(err, api.ErrInvalidOptions) {
			t.Errorf("a session with a TTL: %v", err)
		}
	})
}
