package raftgroup

import (
	"errors"
	"maps"
	"time"

	"github.com/copycat-replication/copycat/id"
)

const (
	// placeRetry is the pause before a node that was asked to host a replica is asked again.
	placeRetry = 3 * time.Second
	// maxPlaceFailures is how often a node may fail to be asked, or refuse, before
	// another one is picked for avoidTime.
	maxPlaceFailures = 3
	avoidTime        = time.Minute
	// maxCooldowns is after how many such pauses in a row a leave goes on without that
	// node: whatever keeps it from getting a replica may never end.
	maxCooldowns = 2
	// placementTimeout is how long a node that has agreed to get a replica may take
	// to ask for its ReplicaID.
	placementTimeout = 30 * time.Second
	// busyTimeout is for how long a node may be busy with other replicas before
	// another one is picked.
	busyTimeout = 5 * time.Minute
)

// placementRequest is a node that was asked to get a replica.
type placementRequest struct {
	firstAsked time.Time // when it began to be asked, after it was last avoided
	began      time.Time // the same, or later: what it does counts as progress until then
	askedAt    time.Time
	answered   bool // a call to it has ended
	failures   int
	avoidUntil time.Time // until then
	cooldowns  int       // how often it has been avoided, and asked again in between
	why        string    // it has no replica: what it said last
}

func newPlacementRequest(now time.Time) *placementRequest {
	return &placementRequest{firstAsked: now, began: now}
}

// place asks nodes for replicas, unless the disk here stands still: they would wait in vain for their
// ReplicaIDs, in places that other leaders need. Then it sees to it that this group has something to
// write, or nothing would show that it needs another leader.
func (b *rebalancer) place(g *Group, nodes []id.Node) {
	switch {
	case len(nodes) == 0:
	case g.now.Sub(g.host.probeLog().at) < silenceTime:
		for _, node := range nodes {
			b.requestReplica(g, node)
		}
	case len(g.appends) == 0:
		g.proposeEmpty()
	}
}

// requestReplica asks a node to get a replica of this group, as often as is good.
func (b *rebalancer) requestReplica(g *Group, node id.Node) {
	p := b.placements[node]
	if p == nil {
		if !g.host.placements.AllowN(g.now, 1) {
			return // this node has begun enough; with one of the next ticks
		}
		p = newPlacementRequest(g.now)
		put(&b.placements, node, p)
	}
	if g.now.Before(p.avoidUntil) || (!p.askedAt.IsZero() && g.now.Sub(p.askedAt) < placeRetry) {
		return
	}
	// It begins anew if it has been avoided for long enough, or was not wanted for a while. That may be
	// because others that refuse have had their turns, so what counts against it stays.
	if !p.avoidUntil.IsZero() || !p.askedAt.IsZero() && g.now.Sub(p.askedAt) >= placementTimeout/2 {
		rests, why := p.cooldowns, p.why
		*p = *newPlacementRequest(g.now)
		p.cooldowns, p.why = rests, why
	}
	if !p.answered || g.isGettingReplica(node) {
		p.began = g.now // the call waits for its turn here, or a large snapshot takes long
	}
	if p.failures >= maxPlaceFailures || g.now.Sub(p.began) >= placementTimeout {
		g.log.Warn("node does not get a replica, picking another", "node", node.String(), "failures", p.failures, "why", p.why)
		p.avoidUntil = g.now.Add(avoidTime)
		p.cooldowns++
		return
	}
	p.askedAt = g.now
	g.log.Info("asking a node to host a replica", "node", node.String())
	g.host.askToHost(g, node)
}

// forgive gives another chance to the nodes that were given up and could be asked again, but are not
// for now: what they said will be old when a leave depends on it.
func (b *rebalancer) forgive(g *Group) {
	for _, p := range b.placements {
		if !g.now.Before(p.avoidUntil) {
			p.cooldowns = min(p.cooldowns, maxCooldowns-1)
		}
	}
}

// isGettingReplica reports whether a node has lately asked for a ReplicaID, and not for one after the other.
func (g *Group) isGettingReplica(node id.Node) bool {
	n := g.state.RecentIntents(node, g.clock())
	return n > 0 && n <= maxPlaceFailures
}

// onPlacementAnswer hears what came of asking a node. One that is busy is asked again, for
// some minutes: what keeps it busy may never end.
func (b *rebalancer) onPlacementAnswer(g *Group, node id.Node, err error) {
	p := b.placements[node]
	if p == nil || !g.isLeader() {
		return
	}
	p.answered = true
	switch {
	case err == nil:
		p.failures, p.why = 0, "it has agreed, and has not come to an end"
	case errors.Is(err, ErrBusy):
		p.why = err.Error()
		if g.now.Sub(p.firstAsked) < busyTimeout {
			p.began = g.now
		}
	default:
		p.why = err.Error()
		p.failures++
	}
}

// onMembers forgets that a node was asked for a replica: it has one.
func (b *rebalancer) onMembers(g *Group) {
	maps.DeleteFunc(b.placements, func(node id.Node, p *placementRequest) bool {
		_, has := g.state.ReplicaOn(node)
		return has && !g.now.Before(p.avoidUntil)
	})
}
