package hosttest_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// TestHealthyWhenSubscribedAgain restarts a node whose program had a subscription. Its
// replica is back in a moment, and its users are not served before the program has
// subscribed again, and has loaded the structure: only then may the next node go.
func TestHealthyWhenSubscribedAgain(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 91)
		s := c.Born(rig.Structure(1), 3, api.Options{})
		n := c.Nodes[2]
		j := subscribe(t, n, api.SubscriptionConfig{Structure: s})
		j.propose("x", 1000) // more than a commit channel holds
		c.Wait(time.Minute, "commits", func() bool { return j.count() == 1000 })
		n.Stop()
		n.Start()
		if why := lacks(t, n, 20*time.Second); !strings.Contains(why, "has not subscribed again") {
			t.Errorf("without a subscription: %q", why)
		}
		if why := lacks(t, c.Nodes[0], 20*time.Second); why != "" {
			t.Errorf("another node: %s", why)
		}
		j = newJournal(t)
		gate := make(chan struct{})
		j.gate = gate
		j.subscribe(n, api.SubscriptionConfig{Structure: s})
		if why := lacks(t, n, 3*time.Minute); !strings.Contains(why, "has not caught up") {
			t.Errorf("with a subscription that has taken nothing: %q", why)
		}
		close(gate)
		if why := lacks(t, n, time.Minute); why != "" {
			t.Errorf("with all that it had: %s", why)
		}
		if j.count() != 1000 {
			t.Errorf("healthy with %d changes", j.count())
		}
	})
}

// TestHealthyWithoutTheSubscriptionsOfOld: the new version of a program does not subscribe to
// what the one before did. That is waited for as long as the group keeps its session.
func TestHealthyWithoutTheSubscriptionsOfOld(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 92)
		s := c.Born(rig.Structure(1), 3, api.Options{})
		n := c.Nodes[2]
		j := subscribe(t, n, api.SubscriptionConfig{Structure: s})
		j.propose("x", 1)
		c.Wait(time.Minute, "a commit", func() bool { return j.count() == 1 })
		n.Stop()
		n.Start()
		began := time.Now()
		if why := lacks(t, n, 5*time.Minute); why != "" {
			t.Errorf("never: %s", why)
		}
		if took := time.Since(began); took < 30*time.Second || took > 90*time.Second {
			t.Errorf("it took %s, want a minute", took)
		}
	})
}

// TestHealthyWithAConsumerThatStalls: a program has taken all, and then stops to. To restart it
// is what helps, so its node is healthy.
func TestHealthyWithAConsumerThatStalls(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 93)
		s := c.Born(rig.Structure(1), 3, api.Options{})
		sub, err := c.Nodes[2].Host.Subscribe(api.SubscriptionConfig{Structure: s, Provider: func() ([]byte, error) { return nil, nil }})
		if err != nil {
			t.Fatal(err)
		}
		other := subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s})
		sub.Propose() <- []byte("first")
		c.Wait(time.Minute, "it has begun", func() bool { return other.count() == 1 })
		other.propose("x", 1000)
		c.Wait(time.Minute, "commits", func() bool { return other.count() == 1001 })
		if why := lacks(t, c.Nodes[2], 20*time.Second); why != "" {
			t.Error(why)
		}
		if len(sub.Commits()) == 0 {
			t.Error("nothing waits for it")
		}
	})
}

// TestUnhealthyWithAStateMachineThatPanicked: the new version of a program cannot take a change
// that is in the log, and its subscription has ended. The next node must not get that version.
func TestUnhealthyWithAStateMachineThatPanicked(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 94)
		s := c.Born(rig.Structure(1), 3, api.Options{})
		j := subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s})
		j.propose("x", 10)
		c.Wait(time.Minute, "commits", func() bool { return j.count() == 10 })
		bad := newLedger(t)
		bad.panicAt("x-5")
		bad.subscribe(c.Nodes[2], s)
		for range bad.sub.Errors() {
		}
		if why := lacks(t, c.Nodes[2], 2*time.Minute); !strings.Contains(why, "has failed") {
			t.Errorf("after a panic: %q", why)
		}
		newLedger(t).subscribe(c.Nodes[2], s)
		if why := lacks(t, c.Nodes[2], time.Minute); why != "" {
			t.Errorf("with a better one: %s", why)
		}
	})
}

// TestUnhealthyAfterALongRestart: ReplaceAfter allows for a restart of minutes. The program has its minute to
// subscribe behind it.
func TestUnhealthyAfterALongRestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 93)
		c.Tune = func(cfg *raftgroup.Config) { cfg.ReplaceAfter = 3 * time.Minute }
		s := c.Born(rig.Structure(1), 3, api.Options{})
		n := c.Nodes[2]
		j := subscribe(t, n, api.SubscriptionConfig{Structure: s})
		j.propose("x", 1)
		c.Wait(time.Minute, "a commit", func() bool { return j.count() == 1 })
		n.Stop()
		time.Sleep(170 * time.Second) // the restart
		n.Start()
		if why := lacks(t, n, 50*time.Second); !strings.Contains(why, "has not subscribed again") {
			t.Errorf("within the minute: %q", why)
		}
		if why := lacks(t, n, 20*time.Second); why != "" {
			t.Errorf("behind it: %s", why)
		}
	})
}

// noStreams is a node from which no snapshot can be fetched while off is set.
type noStreams struct {
	rig.Handler
	off *atomic.Bool
}

func (n noStreams) HandleStream(ctx context.Context, from id.Node, request []byte, w io.Writer) error {
	if n.off.Load() {
		return errors.New("not now")
	}
	return n.Handler.HandleStream(ctx, from, request, w)
}

// TestUnhealthyWhileJoiningAgain: a node comes back after its replica was removed, and its subscription needs a new one.
func TestUnhealthyWhileJoiningAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 4, 94)
		var off atomic.Bool
		c.Wrap = func(n *rig.Node) rig.Handler { return noStreams{n.Host, &off} }
		s := c.Born(rig.Structure(1), 3, api.Options{SnapshotEntries: 10})
		n, group := c.Nodes[3], func() api.GroupStatus { return c.Nodes[0].Host.Groups()[0] }
		home := subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s})
		home.propose("x", 20)
		j := subscribe(t, n, api.SubscriptionConfig{Structure: s, Join: true})
		c.Wait(time.Minute, "commits", func() bool { return j.count() == 20 && group().Snapshot.Index > 0 && len(group().Learners) == 1 })
		n.Stop()
		c.Wait(5*time.Minute, "its removal", func() bool { return len(group().Learners) == 0 })
		home.propose("y", 1)
		c.Wait(time.Minute, "a commit", func() bool { return home.count() == 21 })
		takeSnapshotOn(t, c.Nodes[0], s, true)
		off.Store(true)
		n.Start()
		j = subscribe(t, n, api.SubscriptionConfig{Structure: s, Join: true})
		if why := lacks(t, n, 20*time.Second); !strings.Contains(why, "waits here for a replica") {
			t.Errorf("without a replica: %q", why)
		}
		off.Store(false)
		if why := lacks(t, n, 5*time.Minute); why != "" || j.count() != 21 {
			t.Errorf("with %d changes: %q", j.count(), why)
		}
	})
}
