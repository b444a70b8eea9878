package hosttest_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// TestSessionOfASubscriptionThatEndedAlone: a subscription ends while its node has
// no replica, so that nobody closes its session. Meanwhile it is not asked for
// snapshots; the next replica there closes it, and not those of the subscriptions
// that wait for that replica.
func TestSessionOfASubscriptionThatEndedAlone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 2, 1)
		s := c.Born(rig.Structure(9), 1, api.Options{Voters: 1, SnapshotEntries: 50})
		first := subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s})
		n := c.Nodes[1]
		join := func() {
			t.Helper()
			if err := n.Host.Join(s, c.Nodes[0].ID); err != nil {
				t.Fatal(err)
			}
			c.Wait(time.Minute, "a learner", func() bool { return holds(n, s) })
		}
		g, _ := c.Nodes[0].Host.Group(s)
		join()
		stays := subscribe(t, n, api.SubscriptionConfig{Structure: s})
		count := 0
		for round := range 3 {
			j := subscribe(t, n, api.SubscriptionConfig{Structure: s})
			j.propose(fmt.Sprintf("r%d-n1", round), 3)
			stays.propose(fmt.Sprintf("r%d-n2", round), 3)
			count += 6
			c.Wait(time.Minute, "them", func() bool { return j.count() == count && stays.count() == count })
			if err := removeReplica(n.Host, s); err != nil {
				t.Fatal(err)
			}
			close(j.sub.Propose())
			ends(c, j)
			c.Wait(time.Minute, "all sessions to be told of, also of the one that ended alone", func() bool { return g.Status().Sessions == 3 })
			// The next replica starts behind the entry that opened the session.
			first.propose(fmt.Sprintf("r%d-n0", round), 60)
			count += 60
			c.Wait(time.Minute, "a snapshot", func() bool { return g.Status().Snapshot.Commits > uint64(count-60) })
			join()
			c.Wait(time.Minute, "its session to be closed", func() bool { return g.Status().Sessions == 2 })
		}
		first.propose("a", 10)
		count += 10
		c.Wait(time.Minute, "all of them", func() bool { return first.count() == count && stays.count() == count })
		time.Sleep(time.Minute)
		if got := g.Status().Sessions; got != 2 || len(stays.errors()) > 0 {
			t.Errorf("%d sessions are open, of two subscriptions; errors %v", got, stays.errors())
		}
		same(t, first, stays)
	})
}

// TestSnapshotIsNotAskedOfANodeWithoutAReplica: the leader's node has no
// subscription. Of the sessions elsewhere one is of a node that has lost its replica:
// it is live, and cannot make anything.
func TestSnapshotIsNotAskedOfANodeWithoutAReplica(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 1)
		s := c.Born(rig.Structure(9), 1, api.Options{Voters: 1, SnapshotEntries: 50})
		var subs []*journal
		for _, n := range c.Nodes[1:] { // the older session is the one that is asked first
			if err := n.Host.Join(s, c.Nodes[0].ID); err != nil {
				t.Fatal(err)
			}
			c.Wait(time.Minute, "a learner", func() bool { return holds(n, s) })
			j := subscribe(t, n, api.SubscriptionConfig{Structure: s})
			j.propose("a", 1)
			subs = append(subs, j)
			c.Wait(time.Minute, "it", func() bool { return j.count() == len(subs) })
		}
		if err := removeReplica(c.Nodes[1].Host, s); err != nil {
			t.Fatal(err)
		}
		close(subs[0].sub.Propose())
		ends(c, subs[0])
		g, _ := c.Nodes[0].Host.Group(s)
		c.Wait(time.Minute, "the group to know that the replica is gone", func() bool { return len(g.Status().Learners) == 1 })
		if got := g.Status().Sessions; got != 2 {
			t.Fatalf("%d sessions are open", got)
		}
		began := time.Now()
		subs[1].proposeSlowly("b")
		c.Wait(time.Minute, "a snapshot", func() bool { return g.Status().Snapshot.Commits > 0 })
		if took := time.Since(began); took > 20*time.Second {
			t.Errorf("a snapshot took %s: somebody else was asked first", took)
		}
	})
}

// TestSubscribeAndEndAtOnce: subscriptions end before their sessions are open. Those are
// closed as soon as they are, and leave their places to others.
func TestSubscribeAndEndAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 1)
		s := c.Born(rig.Structure(9), 3, api.Options{MaxSessions: 4})
		first := subscribe(t, c.Nodes[0], api.SubscriptionConfig{Structure: s})
		first.propose("a", 1)
		c.Wait(time.Minute, "a change", func() bool { return first.count() == 1 })
		c.Net.SetLatency(50 * time.Millisecond)
		for range 3 {
			j := subscribe(t, c.Nodes[1], api.SubscriptionConfig{Structure: s})
			close(j.sub.Propose())
			ends(c, j)
		}
		time.Sleep(time.Second)
		last := subscribe(t, c.Nodes[2], api.SubscriptionConfig{Structure: s})
		last.propose("b", 1)
		c.Wait(time.Minute, "another one", func() bool { return last.count() == 2 })
		if last.told(api.ErrTooManySessions) {
			t.Error("there was no place")
		}
	})
}

// TestSessionWithoutAReplicaExpires: a subscription ends while its node has no replica, and the node never
// gets another. The group ends that session, but keeps that of a subscription whose node gets a replica again.
func TestSessionWithoutAReplicaExpires(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 1)
		s := c.Born(rig.Structure(9), 1, api.Options{Voters: 1})
		var subs []*journal
		for _, n := range c.Nodes[1:] {
			j := subscribe(t, n, api.SubscriptionConfig{Structure: s, Join: true})
			j.propose("a", 1)
			subs = append(subs, j)
			c.Wait(time.Minute, "its change", func() bool { return j.count() == len(subs) })
		}
		for _, n := range c.Nodes[1:] {
			if err := removeReplica(n.Host, s); err != nil {
				t.Fatal(err)
			}
			if n == c.Nodes[1] {
				close(subs[0].sub.Propose())
				ends(c, subs[0])
			}
		}
		g, _ := c.Nodes[0].Host.Group(s)
		c.Wait(time.Minute, "both sessions to outlast their replicas", func() bool { st := g.Status(); return st.Sessions == 2 && len(st.Learners) == 0 })
		c.Wait(5*time.Minute, "the session to expire", func() bool { return g.Status().Sessions == 1 })
		time.Sleep(5 * time.Minute) // virtual time
		subs[1].propose("b", 1)
		c.Wait(time.Minute, "a change of the other subscription", func() bool { return subs[1].count() == 3 })
		if errs := subs[1].errors(); len(errs) > 0 || holds(c.Nodes[1], s) {
			t.Errorf("errors %v; the first node has a replica: %v", errs, holds(c.Nodes[1], s))
		}
	})
}

// detachedOwners is a group with one voter, and two subscriptions on a node that has lost its replica and gets
// no other until mayJoin is set. The first subscription has ended since.
type detachedOwners struct {
	*rig.Cluster
	group   *raftgroup.Group
	stays   *journal
	mayJoin atomic.Bool
	isOlder atomic.Bool // the owner's release lacks MethodDisowned
	asked   atomic.Int64
}

// detachingHandler is a node's host behind the faults of detachedOwners.
type detachingHandler struct {
	rig.Handler
	of *detachedOwners
}

func (h detachingHandler) HandleCall(ctx context.Context, from id.Node, method uint16, request []byte) ([]byte, error) {
	if method == wire.MethodJoin && !h.of.mayJoin.Load() {
		return nil, errors.New("the test holds the join back")
	}
	if method == wire.MethodDisowned {
		h.of.asked.Add(1)
		if h.of.isOlder.Load() {
			method = wire.LastMethod + 1 // the host answers as it does to any method that it does not know
		}
	}
	return h.Handler.HandleCall(ctx, from, method, request)
}

func newDetachedOwners(t *testing.T) *detachedOwners {
	d := &detachedOwners{Cluster: rig.New(t, 2, 1)}
	d.Wrap = func(n *rig.Node) rig.Handler { return detachingHandler{Handler: n.Host, of: d} }
	d.mayJoin.Store(true)
	s := d.Born(rig.Structure(9), 1, api.Options{Voters: 1})
	d.group, _ = d.Nodes[0].Host.Group(s)
	owner := d.Nodes[1]
	leaves := subscribe(t, owner, api.SubscriptionConfig{Structure: s, Join: true})
	d.stays = subscribe(t, owner, api.SubscriptionConfig{Structure: s, Join: true})
	leaves.propose("a", 1)
	d.stays.propose("b", 1)
	d.Wait(time.Minute, "both changes", func() bool { return leaves.count() == 2 && d.stays.count() == 2 })

	d.mayJoin.Store(false)
	if err := removeReplica(owner.Host, s); err != nil {
		t.Fatal(err)
	}
	close(leaves.sub.Propose())
	ends(d.Cluster, leaves)
	d.Wait(time.Minute, "the removal of the learner", func() bool { return len(d.group.Status().Learners) == 0 })
	return d
}

// finish lets the owner join, and checks that its subscription has kept its session, and that the other one is gone.
func (d *detachedOwners) finish(t *testing.T) {
	d.mayJoin.Store(true)
	d.stays.propose("c", 1)
	d.Wait(5*time.Minute, "a change through the kept session", func() bool { return d.stays.count() == 3 })
	d.Wait(time.Minute, "one session", func() bool { return d.group.Status().Sessions == 1 })
	if d.stays.told(api.ErrSessionEnded) {
		t.Error("the session of a live subscription has ended")
	}
}

// TestSessionOutlastsALongWaitForAReplica: of two sessions on a node without a replica, the leader expires only
// the disowned one. It asks once a minute, and the group quiesces in between.
func TestSessionOutlastsALongWaitForAReplica(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newDetachedOwners(t)
		time.Sleep(10*time.Minute + 30*time.Second) // virtual time
		if st := d.group.Status(); st.Sessions != 1 || !st.Quiet {
			t.Errorf("%d sessions are open, want 1; quiesced: %t", st.Sessions, st.Quiet)
		}
		if asked := d.asked.Load(); asked > 11 {
			t.Errorf("the leader asked %d times in ten minutes", asked)
		}
		d.finish(t)
	})
}

// TestSessionOfAnOlderReleaseIsKept: a node that cannot say which sessions it uses keeps all of them.
func TestSessionOfAnOlderReleaseIsKept(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newDetachedOwners(t)
		d.isOlder.Store(true)
		time.Sleep(5 * time.Minute) // virtual time
		if sessions, asked := d.group.Status().Sessions, d.asked.Load(); sessions != 2 || asked == 0 {
			t.Errorf("%d sessions are open after %d requests, want 2", sessions, asked)
		}
		d.finish(t)
	})
}
