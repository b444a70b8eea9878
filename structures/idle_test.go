package structures_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/election"
	"github.com/copycat-replication/copycat/structures/eventlog"
	"github.com/copycat-replication/copycat/structures/group"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/lock"
	"github.com/copycat-replication/copycat/structures/queue"
	"github.com/copycat-replication/copycat/structures/sharded"
	"github.com/copycat-replication/copycat/structures/value"
)

// untilPaused is long enough for groups to quiesce and for unused sessions to pause.
const untilPaused = 7 * time.Second

// openEveryKind opens handles that hold nothing, although some have, or wait for something.
func openEveryKind(t *testing.T, cc copycat.CopyCat, suffix int) {
	ctx := t.Context()
	name := func(kind string) string { return fmt.Sprint(kind, suffix) }
	rig.Must(kv.Open[int](ctx, cc, name("map"), kv.WithSessionTTL(time.Second)))(t)
	rig.Is(t, rig.Must(rig.Must(lock.Open(ctx, cc, name("lock")))(t).Lock(ctx))(t).Unlock(ctx), nil)
	rig.Must(lock.OpenSet(ctx, cc, name("set")))(t)
	rig.Must(election.Open[int](ctx, cc, name("election")))(t)
	rig.Must(group.Open[int](ctx, cc, name("group")))(t)
	rig.Must(eventlog.Open[int](ctx, cc, name("log")))(t)
	rig.Must(value.Open[int](ctx, cc, name("value")))(t)
	rig.Must(sharded.Open[int](ctx, cc, name("store"), sharded.WithShards(1), sharded.WithTakeoverAfter(time.Hour)))(t)
	q := rig.Must(queue.Open[int](ctx, cc, name("queue")))(t)
	go func() { _, _ = q.Take(ctx) }() // until the node stops
}

func TestIdleHandlesSendNothing(t *testing.T) {
	long.Medium(t)
	trio(t, func(t *testing.T, c *virtual.Cluster) {
		sentAfter := func(wait time.Duration) int64 {
			time.Sleep(wait)
			before := c.Net.Sent()
			time.Sleep(5 * time.Second)
			return c.Net.Sent() - before
		}
		rig.Must(kv.Open[int](t.Context(), c.Node(0), "first"))(t)
		few := sentAfter(untilPaused)
		for i := range 2 * c.Len() {
			openEveryKind(t, c.Node(i%c.Len()), i/c.Len())
		}
		many := sentAfter(untilPaused)
		c.Kill(2)
		if down := sentAfter(22 * time.Second); many > few*3/2 || down > few {
			t.Errorf("%d bytes with one handle, %d with 54, and %d while a node is down", few, many, down)
		}
		for _, s := range c.Node(0).Status().Structures {
			if !s.Quiet {
				t.Errorf("%s is active while a node is down", s.Name)
			}
		}
	})
}

// pausedLocks opens one lock on all nodes, and returns when their sessions have paused.
func pausedLocks(t *testing.T, c *virtual.Cluster, ttl time.Duration) (locks []*lock.Lock, leader int) {
	for i := range c.Len() {
		locks = append(locks, rig.Must(lock.Open(t.Context(), c.Node(i), "lock", lock.WithTTL(ttl)))(t))
	}
	time.Sleep(untilPaused)
	for i := range c.Len() {
		if st, _ := c.Node(i).DataStructureStatus(copycat.NamedID("lock")); st.Role == "leader" {
			leader = i
		}
	}
	return locks, leader
}

func TestLockIsExclusiveAfterAPause(t *testing.T) {
	long.Medium(t)
	for name, offset := range map[string]int{"owner on the leader": 0, "owner on a follower": 1} {
		t.Run(name, func(t *testing.T) {
			trio(t, func(t *testing.T, c *virtual.Cluster) {
				const ttl = 2 * time.Second
				locks, leader := pausedLocks(t, c, ttl)
				owner, began := (leader+offset)%3, time.Now()
				hold := rig.Must(locks[owner].Lock(t.Context()))(t)
				if took := time.Since(began); took > 50*time.Millisecond {
					t.Errorf("resuming has waited for a tick: %s", took)
				}
				time.Sleep(untilPaused)
				rig.Is(t, hold.Err(), nil)
				c.Isolate(owner)
				cut := time.Now()
				rig.Must(locks[(owner+1)%3].Lock(t.Context()))(t)
				rig.Is(t, hold.Err(), structures.ErrSessionLost)
				if took := time.Since(cut); took > ttl+6*time.Second {
					t.Errorf("the lock passed on after %s", took)
				}
			})
		})
	}
}

func TestPausedHandleGetsNoLockWhileCutOff(t *testing.T) {
	long.Medium(t)
	trio(t, func(t *testing.T, c *virtual.Cluster) {
		locks, leader := pausedLocks(t, c, time.Second)
		heal := c.Isolate(leader)
		ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second)
		defer cancel()
		rig.Is(t, rig.Err(locks[leader].Lock(ctx)), context.DeadlineExceeded)
		heal()
		rig.Must(locks[leader].Lock(t.Context()))(t)
	})
}

func TestPausedSessionEndsOnlyWithItsNode(t *testing.T) {
	long.Medium(t)
	trio(t, func(t *testing.T, c *virtual.Cluster) {
		const ttl = 4 * time.Second
		ctx := t.Context()
		var maps []*kv.Map[int]
		for i := range c.Len() {
			maps = append(maps, rig.Must(kv.Open[int](ctx, c.Node(i), "map", kv.WithSessionTTL(ttl)))(t))
			rig.Must(maps[i].Put(ctx, fmt.Sprint(i), i, kv.WithSession()))(t)
		}
		time.Sleep(untilPaused)
		for i := range c.Len() { // one of them leads
			heal := c.Isolate(i)
			time.Sleep(ttl - time.Second)
			heal()
			time.Sleep(2 * ttl)
		}
		rig.Equal(t, rig.Must(maps[0].View(ctx))(t).Len(), c.Len())
		c.Crash(2)
		time.Sleep(ttl + 4*time.Second)
		rig.Is(t, rig.Err(maps[0].Get(ctx, "2")), kv.ErrNotFound)
		rig.Equal(t, rig.Must(maps[0].View(ctx))(t).Len(), c.Len()-1)
	})
}
