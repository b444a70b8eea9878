package hosttest_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// muteNet loses what one node sends, but for calls, which have connections of their own.
type muteNet struct {
	api.Network
	mute *atomic.Bool
}

func (n muteNet) Send(to id.Node, m api.Message) error {
	if n.mute.Load() {
		return nil
	}
	return n.Network.Send(to, m)
}

// TestBarrierBehindALostLeader: a leader has changes on its own disk alone, and has told followers that
// they are committed as soon as they have them. It answers a read barrier, and dies. Nobody will ever have
// these changes, and the barrier must not wait for them.
func TestBarrierBehindALostLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 1)
		mute := make(map[id.Node]*atomic.Bool)
		c.Tune = func(cfg *raftgroup.Config) {
			mute[cfg.Node] = new(atomic.Bool)
			cfg.Network = muteNet{cfg.Network, mute[cfg.Node]}
		}
		s := c.Born(rig.Structure(7), 3, api.Options{})
		var ls []*ledger
		for _, n := range c.Nodes {
			ls = append(ls, newLedger(t).subscribe(n, s))
		}
		leader := settled(t, c, s, ls)
		var own, other *ledger
		for i, n := range c.Nodes {
			if n == leader {
				own = ls[i]
			} else {
				other = ls[i]
			}
		}
		mute[leader.ID].Store(true)
		for range 100 {
			if err := own.sub.Send(t.Context(), []byte("lost")); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Millisecond)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		read := make(chan error, 1)
		go func() { read <- other.sub.ReadBarrier(ctx) }()
		time.Sleep(100 * time.Millisecond)
		leader.Stop()
		if err := <-read; err != nil {
			t.Error(err)
		}
	})
}

// TestBarrierWhileAllDisksAreFull: no disk takes another change, and all replicas stand still. Followers
// read all the same.
func TestBarrierWhileAllDisksAreFull(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, s, ls := ledgers(t, api.Options{})
		leader := settled(t, c, s, ls)
		for _, n := range c.Nodes {
			n.FS.SetCapacity(n.FS.Used())
		}
		if err := ls[0].sub.Send(t.Context(), []byte("too much")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		for i, n := range c.Nodes {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if err := ls[i].sub.ReadBarrier(ctx); err != nil && n != leader {
				t.Error(err)
			}
			cancel()
		}
	})
}

// TestBarrierOfAQuietGroupOnFullDisks: a group to which nobody writes keeps its leader. Another one
// could not commit the entry that its term begins with, and nobody would read any more.
func TestBarrierOfAQuietGroupOnFullDisks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, s, ls := ledgers(t, api.Options{})
		settled(t, c, s, ls)
		awaitQuiet(c)
		for _, n := range c.Nodes {
			n.FS.SetCapacity(n.FS.Used())
			c.Wait(time.Minute, "a full disk", func() bool { return n.Log.Health() != nil })
		}
		time.Sleep(10 * time.Second) // several election time-outs
		for _, l := range ls {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if err := l.sub.ReadBarrier(ctx); err != nil {
				t.Error(err)
			}
			cancel()
		}
	})
}

// silenceNet lets calls to one node hang, as they do when its machine has fallen silent.
type silenceNet struct {
	api.Network
	silent *atomic.Pointer[id.Node]
}

func (n silenceNet) Call(ctx context.Context, to id.Node, method uint16, request []byte) ([]byte, error) {
	if s := n.silent.Load(); s != nil && *s == to {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return n.Network.Call(ctx, to, method, request)
}

// TestBarrierBehindASilentLeader: reads go on when writes do, and do not wait until the question
// to the old leader has timed out, or until the next one is due after many were refused.
func TestBarrierBehindASilentLeader(t *testing.T) {
	t.Parallel()
	play := func(t *testing.T, hangs bool) {
		c := rig.New(t, 3, 1)
		var silent atomic.Pointer[id.Node]
		c.Tune = func(cfg *raftgroup.Config) { cfg.Network = silenceNet{cfg.Network, &silent} }
		s := c.Born(rig.Structure(7), 3, api.Options{})
		var ls []*ledger
		for _, n := range c.Nodes {
			ls = append(ls, newLedger(t).subscribe(n, s))
		}
		leader := settled(t, c, s, ls)
		other := ls[(slices.Index(c.Nodes, leader)+1)%3]
		if hangs {
			silent.Store(&leader.ID)
		}
		for _, n := range c.Nodes {
			c.Net.Cut(leader.ID, n.ID)
		}
		read := make(chan error, 1)
		go func() { read <- other.sub.ReadBarrier(t.Context()) }()
		if _, err := other.sub.ProposeAndWait(t.Context(), []byte("under the next leader")); err != nil {
			t.Fatal(err)
		}
		wrote := time.Now()
		if err := <-read; err != nil || time.Since(wrote) > 100*time.Millisecond {
			t.Errorf("%s after the write: %v", time.Since(wrote), err)
		}
	}
	synctest.Test(t, func(t *testing.T) { play(t, true) })
	synctest.Test(t, func(t *testing.T) { play(t, false) })
}

// TestBarrierAsTheLeaderBecomesTheOnlyVoter: those whose answers a barrier waits for are removed, and raft hears them no more.
func TestBarrierAsTheLeaderBecomesTheOnlyVoter(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 1)
		c.Net.SetLatency(30 * time.Millisecond)
		s := c.Born(rig.Structure(9), 3, api.Options{})
		leader, _ := awaitLeader(c, s)
		one := api.OptionsChange{Fields: []api.Option{api.OptionVoters, api.OptionPinnedDataCenters},
			Options: api.Options{Voters: 1, PinnedDataCenters: []string{leader.DataCenter}}}
		if _, err := leader.Host.Alter(t.Context(), s, one); err != nil {
			t.Fatal(err)
		}
		l := newLedger(t).subscribe(leader, s)
		for st := leader.Host.Groups()[0]; len(st.Voters) > 1 || st.Joint; st = leader.Host.Groups()[0] {
			began := time.Now()
			if err := l.sub.ReadBarrier(t.Context()); err != nil || time.Since(began) > time.Second {
				t.Fatalf("after %s: %v", time.Since(began), err)
			}
			time.Sleep(time.Millisecond) // or virtual time would stand still, once barriers take none
		}
	})
}
