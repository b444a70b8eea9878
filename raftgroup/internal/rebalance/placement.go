package rebalance

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
)

const (
	// placeRetry is the pause before a node that was asked to host a replica is asked again.
	placeRetry = 3 * time.Second
	// rescueRetry replaces it for a node that was busy, while a shutdown waits for the replica.
	rescueRetry = 200 * time.Millisecond
	// maxPlaceFailures is how often a node may fail to be asked, or refuse, before
	// another one is picked for avoidTime.
	maxPlaceFailures = 3
	avoidTime        = time.Minute
	// maxCooldowns is after how many such pauses in a row a leave goes on without that
	// node: whatever keeps it from getting a replica may never end.
	maxCooldowns = 2
	// PlacementTimeout is how long a node that has agreed to get a replica may take
	// to ask for its ReplicaID.
	PlacementTimeout = 30 * time.Second
	// BusyTimeout is for how long a node may be busy with other replicas before
	// another one is picked.
	BusyTimeout = 5 * time.Minute
)

// placementRequest is a node that was asked to get a replica.
type placementRequest struct {
	firstAsked time.Time // when it began to be asked, after it was last avoided
	began      time.Time // the same, or later: what it does counts as progress until then
	askedAt    time.Time
	answered   bool // a call to it has ended
	busy       bool // by its last answer
	failures   int
	avoidUntil time.Time // until then
	cooldowns  int       // how often it has been avoided, and asked again in between
	retried    bool      // RetryPlacements has asked it, so its consent ends avoidUntil
	why        string    // it has no replica: what it said last
}

func newPlacementRequest(now time.Time) *placementRequest {
	return &placementRequest{firstAsked: now, began: now}
}

// place asks nodes for replicas, unless the disk here stands still: they would wait in vain for their
// ReplicaIDs, in places that other leaders need. Then it sees to it that this group has something to
// write, or nothing would show that it needs another leader.
func (b *Rebalancer) place(g *pass, nodes []id.Node, rescues bool) {
	switch {
	case len(nodes) == 0:
	case g.Probes.DiskWait() < SilenceTime:
		for _, node := range nodes {
			b.requestReplica(g, node, rescues)
		}
	case !g.Writing:
		g.do(ProposeEmpty{})
	}
}

// requestReplica asks a node to get a replica of this group, as often as is good. A rescue has seconds, so
// only the node's own limit slows it down. A refusal is not repeated sooner, or a brief fault would get the node avoided.
func (b *Rebalancer) requestReplica(g *pass, node id.Node, rescues bool) {
	p := b.placements[node]
	if p == nil {
		if !rescues && !g.Probes.MayPlace() {
			return // this node has begun enough; with one of the next ticks
		}
		p = newPlacementRequest(g.Now)
		lazymap.Put(&b.placements, node, p)
	}
	retry, level := placeRetry, slog.LevelInfo
	if rescues && p.busy {
		retry, level = rescueRetry, slog.LevelDebug
	}
	if g.Now.Before(p.avoidUntil) || (!p.askedAt.IsZero() && g.Now.Sub(p.askedAt) < retry) {
		return
	}
	// It begins anew if it has been avoided for long enough, or was not wanted for a while. That may be
	// because others that refuse have had their turns, so what counts against it stays.
	if !p.avoidUntil.IsZero() || !p.askedAt.IsZero() && g.Now.Sub(p.askedAt) >= PlacementTimeout/2 {
		rests, why := p.cooldowns, p.why
		*p = *newPlacementRequest(g.Now)
		p.cooldowns, p.why = rests, why
	}
	if !p.answered || g.isGettingReplica(node) {
		p.began = g.Now // the call waits for its turn here, or a large snapshot takes long
	}
	if p.failures >= maxPlaceFailures || g.Now.Sub(p.began) >= PlacementTimeout {
		g.Log.Warn("node does not get a replica, picking another", "node", node.String(), "failures", p.failures, "why", p.why)
		p.avoidUntil = g.Now.Add(avoidTime)
		p.cooldowns++
		return
	}
	p.askedAt, p.busy = g.Now, false
	g.Log.Log(context.Background(), level, "asking a node to host a replica", "node", node.String())
	g.do(AskToHost{Node: node})
}

// NextRetry returns when a leader that was fit to quiesce at some time must call RetryPlacements. Zero means never.
func (b *Rebalancer) NextRetry(after time.Time) (next time.Time) {
	for _, p := range b.placements {
		if p.avoidUntil.After(after) {
			next = sched.Earlier(next, p.avoidUntil)
		}
	}
	return next
}

// RetryPlacements lets a quiesced leader ask the nodes whose avoidTime is over, if it still wants a replica there.
// Each stays avoided unless it agrees, so a node that keeps refusing, as with a full disk, does not wake the group.
func (b *Rebalancer) RetryPlacements(v View) []Action {
	g := pass{View: v}
	plan := b.view(&g)
	plan.MayMove = true // the move has had its wait before the node was first asked
	for _, node := range plan.Decide().Place {
		if p := b.placements[node]; p != nil && !p.avoidUntil.IsZero() {
			p.avoidUntil, p.retried = g.Now.Add(avoidTime), true
			g.do(AskToHost{Node: node})
		}
	}
	return g.actions
}

// forgive gives another chance to the nodes that were given up, while no voter needs a replacement:
// what they said will be old when a leave depends on it.
func (b *Rebalancer) forgive() {
	for _, p := range b.placements {
		p.cooldowns = min(p.cooldowns, maxCooldowns-1)
	}
}

// isGettingReplica reports whether a node has lately asked for a ReplicaID, and not for one after the other.
func (g *pass) isGettingReplica(node id.Node) bool {
	n := g.State.RecentIntents(node, g.Probes.LogClock())
	return n > 0 && n <= maxPlaceFailures
}

// OnPlacementAnswer hears what came of asking a node. One that is busy is asked again, for
// some minutes: what keeps it busy may never end.
func (b *Rebalancer) OnPlacementAnswer(now time.Time, node id.Node, err error) {
	p := b.placements[node]
	if p == nil {
		return
	}
	p.answered, p.busy = true, errors.Is(err, api.ErrBusy)
	if p.retried && (err == nil || p.busy) {
		p.avoidUntil = now
	}
	switch {
	case err == nil:
		p.failures, p.why = 0, "it has agreed, and has not come to an end"
	case p.busy:
		p.why = err.Error()
		if now.Sub(p.firstAsked) < BusyTimeout {
			p.began = now
		}
	default:
		p.why = err.Error()
		p.failures++
	}
}

// OnMembers forgets that a node was asked for a replica: it has one.
func (b *Rebalancer) OnMembers(now time.Time, st *grouplog.State) {
	maps.DeleteFunc(b.placements, func(node id.Node, p *placementRequest) bool {
		_, has := st.ReplicaOn(node)
		return has && !now.Before(p.avoidUntil)
	})
}
