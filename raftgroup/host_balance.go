package raftgroup

import (
	"encoding/binary"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/balance"
	"github.com/copycat-replication/copycat/raftgroup/internal/rebalance"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
)

const (
	// Config.BalanceAfter divided by these is the pause between two rounds.
	idleRounds = 2
	busyRounds = 30
	// maxBalanceBackoff bounds the doublings of the pause after rounds whose moves all failed.
	maxBalanceBackoff = 8
)

// BalanceMoves counts the leaders and the voters that this host has moved to even out load.
func (h *Host) BalanceMoves() (leaders, voters uint64) {
	return h.balancer.leaderMoves.Load(), h.balancer.voterMoves.Load()
}

// balancer runs rounds of balancing, one at a time: it collects the nodes' loads, lets package balance
// plan, and waits for the leaders on this host to make the moves.
type balancer struct {
	host *Host

	leaderMoves, voterMoves atomic.Uint64
	warm                    atomic.Bool  // the host has run for BalanceAfter
	healthWaiters           atomic.Int32 // calls of AwaitHealthy that found something to wait for

	running atomic.Bool // a round owns the fields below; otherwise Tick does
	next    time.Time
	random  *rand.Rand
	calm    bool // all nodes reported their load in the previous round
	uneven  balance.Uneven
	backoff int
}

// tick starts a round when one is due.
func (b *balancer) tick() {
	env := b.host.env
	if b.running.Load() {
		return
	}
	now := env.Clock.Now()
	if b.random == nil {
		b.random = rand.New(rand.NewPCG(binary.BigEndian.Uint64(env.Node[8:]), env.Incarnation))
		b.next = now.Add(env.BalanceAfter)
	}
	if now.Before(b.next) {
		return
	}
	if b.warm.Store(true); env.DisableBalancing {
		return
	}
	b.running.Store(true)
	env.Spawn(func() {
		pause := b.round()
		b.next = env.Clock.Now().Add(pause)
		b.running.Store(false)
	})
}

// round returns the pause before the next round.
func (b *balancer) round() time.Duration {
	env := b.host.env
	idle := env.BalanceAfter / idleRounds
	voting := slices.DeleteFunc(slices.Clone(env.LiveNodes()), func(n api.Node) bool { return n.NonVoting })
	if !shareDataCenter(voting) || !slices.ContainsFunc(b.host.registry.replicas(), isMovable) {
		return idle
	}
	nodes, err := b.collectLoads(voting)
	wasCalm := b.calm
	if b.calm = err == nil; !b.calm || !wasCalm {
		env.Logger.Debug("balancing is paused", "error", err)
		return idle
	}
	led, moves := b.plan(nodes)
	switch {
	case b.uneven == balance.Uneven{}:
		b.backoff = 0
		return idle
	case len(moves) == 0:
	case b.move(led, moves):
		b.backoff = 0
	default:
		b.backoff = min(b.backoff+1, maxBalanceBackoff)
	}
	return env.BalanceAfter / busyRounds << b.backoff
}

// shareDataCenter reports whether two of the nodes are in one data center.
func shareDataCenter(nodes []api.Node) bool {
	centers := make(map[string]bool)
	for _, n := range nodes {
		centers[n.DataCenter] = true
	}
	return len(centers) < len(nodes)
}

func isMovable(g *replica.Replica) bool {
	st := g.SharedStatus()
	return st.IsLeader && !st.Joint && !st.Deleted && !g.IsInternal()
}

// plan returns the moves of a round, and the replicas that their group indexes refer to.
func (b *balancer) plan(nodes []balance.Node) (led []*replica.Replica, moves []balance.Move) {
	v := balance.View{Self: b.host.env.Node, Nodes: nodes, Before: b.uneven, Seed: b.random.Uint64()}
	if b.uneven = (balance.Uneven{}); balance.IsEven(v) {
		return nil, nil
	}
	led = slices.DeleteFunc(slices.Clone(b.host.registry.replicas()), func(g *replica.Replica) bool { return !isMovable(g) })
	for _, g := range led {
		st := g.SharedStatus()
		v.Groups = append(v.Groups, balance.Group{
			Voters: slices.Collect(maps.Values(st.Voters)), Learners: slices.Collect(maps.Values(st.Learners)),
			FixedVoters: len(st.Voters) < int(st.Options.Voters)-1,
		})
	}
	// Listing subscribers costs a step of each group. They only restrict the moves, so a plan without them comes first.
	if moves, b.uneven = balance.Plan(v); len(moves) > 0 {
		b.addSubscribers(led, v.Groups)
		moves, b.uneven = balance.Plan(v)
	}
	return led, moves
}

// addSubscribers completes the groups, and empties those that do not answer as leaders.
func (b *balancer) addSubscribers(led []*replica.Replica, groups []balance.Group) {
	env := b.host.env
	answers := make([]*sched.Promise[[]id.Node], len(led))
	for i, g := range led {
		if g.SharedStatus().Sessions > 0 {
			answers[i] = replica.Begin(g, replica.Subscribers{})
		}
	}
	for i, answer := range answers {
		if answer == nil {
			continue
		}
		var err error
		if groups[i].Subscribers, err = answer.Await(env.Ctx, env.Tasks); err != nil {
			groups[i] = balance.Group{}
		}
	}
}

// move makes the moves concurrently, and reports whether any succeeded. Each leader bounds the time of its own.
func (b *balancer) move(led []*replica.Replica, moves []balance.Move) (progress bool) {
	env := b.host.env
	answers := make([]*sched.Promise[rebalance.Moved], len(moves))
	for i, m := range moves {
		answers[i] = replica.Begin(led[m.Group], replica.Move{From: m.From, To: m.To})
	}
	for i, answer := range answers {
		moved, err := answer.Await(env.Ctx, env.Tasks)
		if moved.Leader {
			b.leaderMoves.Add(1)
		}
		if moved.Voter {
			b.voterMoves.Add(1)
		}
		if moved == (rebalance.Moved{}) {
			led[moves[i].Group].Logger().Debug("balancing move abandoned", "to", moves[i].To.String(), "error", err)
			continue
		}
		progress = true
	}
	return progress
}
