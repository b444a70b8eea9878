package whole

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/election"
	"github.com/copycat-replication/copycat/structures/group"
	"github.com/copycat-replication/copycat/structures/lock"
	"github.com/copycat-replication/copycat/structures/queue"
)

func lockOptions(c *client) []lock.Option {
	return []lock.Option{lock.WithTTL(c.ttl()), lock.WithPlacement(c.placement()...)}
}

func lockWorkload(*world) (program, audit func(*client)) {
	return func(c *client) {
		use(c, func(ctx context.Context) (*lock.Lock, error) {
			return lock.Open(ctx, c.node(), "lock", lockOptions(c)...)
		}, withCommands(c, runLocked, func(c *client, l *lock.Lock) { holdLock(c, "lock", false, l.Lock) })...)
	}, nil
}

func lockSetWorkload(*world) (program, audit func(*client)) {
	hold := func(c *client, s *lock.Set) {
		key, shared, take := virtual.Pick(c.r, "a", "b"), c.r.IntN(3) == 0, virtual.Pick(c.r, s.Lock, s.Lock, s.TryLock)
		if shared {
			take = s.RLock
		}
		holdLock(c, "lock-set "+key, shared, func(ctx context.Context) (*lock.Hold, error) { return take(ctx, key) })
	}
	return func(c *client) {
		use(c, func(ctx context.Context) (*lock.Set, error) {
			return lock.OpenSet(ctx, c.node(), "lock-set", lockOptions(c)...)
		}, hold, hold)
	}, nil
}

func holdLock(c *client, resource string, shared bool, take func(context.Context) (*lock.Hold, error)) {
	if h, err := wait(c, "lock "+resource, take); err == nil {
		c.holds(resource, h, h.Token(), shared)
		c.keep(h)
		_ = c.finish("unlock", h.Unlock)
	}
}

// keep waits with a lease, at times long enough for a fault to end it.
func (c *client) keep(l lease) {
	d := virtual.Between(c.r, 0, second)
	if !c.calm.Load() && c.r.IntN(4) == 0 {
		d *= 20
	}
	select {
	case <-l.Done():
	case <-c.ctx.Done():
	case <-time.After(d):
	}
}

// hasFastFailover draws whether a process does without a lease. The others in its election keep theirs.
func (c *client) hasFastFailover() bool {
	return c.on["fast-failover"] && c.rand(fmt.Sprint("fast failover ", c.p.Index)).IntN(3) > 0
}

// leads reports a term, whose campaign began when floor was the greatest known.
func (c *client) leads(l lease, term uint64, floor int64) {
	if !c.hasFastFailover() {
		c.holds("election", l, term, false)
		return
	}
	c.logf("%s leads term %d without a lease", c.name, term)
	c.progress()
	c.record(func() {
		if over(l) || c.p.Crashed() {
			return
		}
		// A later term may already have begun, but no earlier lease may last.
		for _, other := range c.holders["election"] {
			if other.token <= term && !other.gone() {
				c.violated("two holders of election", "leads term %d, and %s has a lease on %d", term, other.c.name, other.token)
			}
		}
		if int64(term) <= floor {
			c.violated("old token of election", "leads term %d after %d", term, floor)
		}
		c.floors.set("election", max(c.floors["election"], int64(term)))
	})
}

func electionWorkload(*world) (program, audit func(*client)) {
	lead := func(c *client, e *election.Election[int64]) {
		v, floor := c.unique(), c.floor("election")
		l, err := wait(c, "campaign", func(ctx context.Context) (*election.Leadership[int64], error) { return e.Campaign(ctx, v) })
		if err != nil {
			return
		}
		c.leads(l, l.Term(), floor)
		c.keep(l)
		leader, err := call(c, "leader", func(ctx context.Context) (election.Leader[int64], error) { return e.Leader(ctx) })
		if (err == nil || is(err, election.ErrNoLeader)) && !over(l) && (leader.Term != l.Term() || leader.Value != v) {
			c.violated("wrong leader", "leads term %d with %d, but Leader returns %v", l.Term(), v, leader)
		}
		_ = c.finish("resign", l.Resign)
	}
	run := func(c *client, e *election.Election[int64]) {
		ctx, cancel := context.WithTimeout(c.ctx, 40*second)
		defer cancel()
		floor := c.floor("election")
		err := e.Run(ctx, c.unique(), func(_ context.Context, l *election.Leadership[int64]) error {
			c.leads(l.Context(), l.Term(), floor)
			c.keep(l.Context())
			return nil
		})
		if err != nil && ctx.Err() == nil {
			c.ended("run", err)
		}
	}
	return func(c *client) {
		options := []election.Option{election.WithTTL(c.ttl()), election.WithPlacement(c.placement()...)}
		if c.hasFastFailover() {
			options = append(options, election.WithFastFailover())
		}
		use(c, func(ctx context.Context) (*election.Election[int64], error) {
			return election.Open[int64](ctx, c.node(), "election", options...)
		}, withCommands(c, showLeader, func(c *client, e *election.Election[int64]) { virtual.Pick(c.r, lead, run)(c, e) })...)
	}, nil
}

func groupWorkload(*world) (program, audit func(*client)) {
	join := func(c *client, g *group.Group[int64]) {
		name := virtual.Pick(c.r, "a", "b", "c", "d")
		m, err := wait(c, "join "+name, func(ctx context.Context) (*group.Membership[int64], error) { return g.Join(ctx, name, 1) })
		if err != nil {
			return
		}
		c.holds("group "+name, m, m.ID(), false)
		c.keep(m)
		members, err := call(c, "list", func(ctx context.Context) ([]group.Member[int64], error) { return g.List(ctx) })
		if err == nil && !over(m) && !slices.Contains(members, group.Member[int64]{Name: name, ID: m.ID(), Metadata: 1}) {
			c.violated("missing member", "%s with ID %d is not among %v", name, m.ID(), members)
		}
		_ = c.finish("leave", m.Leave)
	}
	return func(c *client) {
		use(c, func(ctx context.Context) (*group.Group[int64], error) {
			return group.Open[int64](ctx, c.node(), "group", group.WithTTL(c.ttl()), group.WithPlacement(c.placement()...))
		}, join)
	}, nil
}

// ownsNothing looks for leases without an owner, when all calls have ended and the handles are still open.
func ownsNothing[H closer](c *client, handle H) {
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	const withdrawals = 5 * second
	var left int
	switch h := closable(handle).(type) {
	case interface {
		Claims(context.Context, ...copycat.ReadLevel) ([]lock.Claim, error)
	}:
		time.Sleep(withdrawals)
		claims, _ := h.Claims(ctx)
		left = len(claims)
	case *group.Group[int64]:
		time.Sleep(withdrawals)
		members, _ := h.List(ctx)
		left = len(members)
	case *queue.Queue[int64]:
		time.Sleep(withdrawals)
		status, _ := h.Status(ctx)
		left = status.InFlight
	}
	if left > 0 {
		c.violated("lease without an owner", "%d remain", left)
	}
}
