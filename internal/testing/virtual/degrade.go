package virtual

import (
	"context"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/memnet"
)

// Degrade gives the directions that selected accepts a poor quality, until heal is called. Of two that
// overlap, the later call decides.
func (c *Cluster) Degrade(what string, q memnet.Quality, selected func(from, to int) bool) (heal func()) {
	set := func(q memnet.Quality) {
		for from := range c.Len() {
			for to := range c.Len() {
				if from != to && selected(from, to) {
					c.Net.SetQuality(c.address(from), c.address(to), q)
				}
			}
		}
	}
	c.Note("degrade %s: %+v", what, q)
	set(q)
	return func() {
		c.Note("restore %s", what)
		set(memnet.Quality{})
	}
}

// Degradations are faults of parts that keep working, but badly.
var Degradations = []Fault{
	{"black-hole", func(ctx context.Context, c *Cluster, s Strike) {
		degrade(ctx, c, s, memnet.Quality{MaxPayload: Pick(s.Rand, 1360, 1000, 400)}) // 400 is below any segment size
	}},
	{"packet-loss", func(ctx context.Context, c *Cluster, s Strike) {
		degrade(ctx, c, s, memnet.Quality{Loss: Pick(s.Rand, 0.02, 0.25)})
	}},
	{"udp-loss", func(ctx context.Context, c *Cluster, s Strike) { degrade(ctx, c, s, memnet.Quality{NoDatagrams: true}) }},
	{"clock-step", stepClocks},
	{"slow-reads", func(ctx context.Context, c *Cluster, s Strike) {
		c.SlowReads(s.Node, &Volume{PerRead: Pick(s.Rand, time.Millisecond, 5*time.Millisecond, 30*time.Millisecond)})
		until(ctx, func() { c.SlowReads(s.Node, nil) })
	}},
}

func degrade(ctx context.Context, c *Cluster, s Strike, q memnet.Quality) {
	switch s.Rand.IntN(4) {
	case 0:
		until(ctx, c.Degrade(fmt.Sprint("the traffic to node ", s.Node), q, func(_, to int) bool { return to == s.Node }))
	case 1:
		until(ctx, c.Degrade(fmt.Sprint("the traffic from node ", s.Node), q, func(from, _ int) bool { return from == s.Node }))
	case 2:
		until(ctx, c.Degrade(link(s.Node, s.Other), q, func(from, to int) bool {
			return from == s.Node && to == s.Other || from == s.Other && to == s.Node
		}))
	default:
		until(ctx, c.Degrade(linksOf(s.Node), q, func(from, to int) bool { return from == s.Node || to == s.Node }))
	}
}

// stepClocks steps the clocks of the machines that no other fault owns. It owns them meanwhile, because a
// restart would lose the witness of the step.
func stepClocks(ctx context.Context, c *Cluster, s Strike) {
	by := Pick(s.Rand, 8*time.Hour, time.Minute, -time.Hour)
	witnessed := false
	for i := range c.Len() {
		if i != s.Node {
			if s.Rand.IntN(3) == 0 || !c.take(i) {
				ahead := c.machine(i).offset.Load() > 0 // another strike has stepped this clock forward too
				witnessed = witnessed || c.Process(i).Up() && !ahead
				continue
			}
			defer c.release(i)
		}
		c.StepClock(i, by)
		defer c.StepClock(i, -by)
	}
	if by > 0 && !witnessed {
		c.jumpedAt.Store(new(time.Now()))
	}
	<-ctx.Done()
}

// HasJumpedSince reports whether a fault has stepped the clocks of all running nodes forward after t. Log time follows such a step.
func (c *Cluster) HasJumpedSince(t time.Time) bool {
	at := c.jumpedAt.Load()
	return at != nil && at.After(t)
}
