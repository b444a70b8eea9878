package replica

import (
	"cmp"
	"context"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/internal/digestvote"
	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/wal"
)

// StoredIndex waits until the replica has applied what it knows to be committed, and returns that index. Zero means
// that it has no copy which the subscription may use without a quorum.
func (g *Replica) StoredIndex(ctx context.Context, sub *subscription.Subscription) (uint64, error) {
	var stored storedCopy
	err := g.host.poll(ctx, g.host.TickInterval, func() bool {
		stored, _ = Ask(ctx, g, storedQuery{sub}) // a replica that was removed meanwhile has no copy
		return !stored.replaying
	})
	return stored.index, cmp.Or(err, ctx.Err())
}

type storedQuery struct{ sub *subscription.Subscription }

type storedCopy struct {
	index     uint64
	replaying bool
}

func (q storedQuery) serve(g *Replica, reply func(storedCopy, error)) {
	var stored storedCopy
	switch sub := g.sessions.of(q.sub); {
	case sub == nil || !g.isRunning():
	case g.catchingUp:
		stored.replaying = true
	case sub.started && !g.record.NeverCurrent && !g.state.Deleted && g.sessions.checkKeys(g, sub) && !digestvote.HasDiverged(g.state, &g.store.dispute, g.host.Node):
		stored.index = g.state.Index
	}
	reply(stored, nil)
}

// maxAppendGap is the pause between two appends after which the group is assumed to have gone on without this replica.
const maxAppendGap = 2 * time.Second

// firstCatchUp finds the moment at which a new replica has all that its group had committed. Until then its copy
// is a fragment of the history that nobody on this node could have read, and it must not be opened as a stale copy.
type firstCatchUp struct {
	goal    uint64 // the leader's commit index when the present contact began; 0: unknown
	heardAt time.Time
}

// onAppend leaves the goal unknown after a group's first append, whose commit index is 0. That one may have waited
// for this node to start.
func (c *firstCatchUp) onAppend(commit uint64, now time.Time) {
	if c.goal == 0 || now.Sub(c.heardAt) > maxAppendGap {
		c.goal = commit
	}
	c.heardAt = now
}

// currentAt is the result of a ReadIndex request, or the index of an offer to quiesce. A replica of an idle group gets no appends after a restart.
type currentAt uint64

func (index currentAt) handle(g *Replica) { g.firstCatchUp = firstCatchUp{uint64(index), g.now} }

// step records that the replica is current. The frame has the commit index too, so a restart replays at least that far.
func (c *firstCatchUp) step(g *Replica) {
	if !g.record.NeverCurrent || !g.health.MayWrite() {
		return
	}
	if c.goal != 0 && g.state.Index >= c.goal || g.isLeader() && g.state.Term == g.rn.term() {
		g.record.NeverCurrent = false
		g.disk.write(g, &pendingAppend{updates: [1]wal.Update{{Group: g.localID, Meta: wire.EncodeReplica(g.record, g.genesis)}}})
	}
}
