package replica

import (
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/snapfiles"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/snapshot"
)

// The invariant: a replica that loses its snapshot file finds a snapshot on a live voter in another data center,
// from which its own log continues. Shared snapshots are everywhere, and a voter that takes an optional one normally
// keeps the log after the last shared one. A replica that has joined or caught up from an optional snapshot never had
// that log. It checks the invariant whenever its snapshot or the live voters change, and has one voter fetch a copy.

// spareRetry is the pause after a check that found no spare snapshot.
const spareRetry = 5 * time.Second

// spareCheck is the last check of that invariant.
type spareCheck struct {
	of      spareFacts
	retryAt time.Time // zero unless it has failed
}

// spareFacts are what the result of a check depends on.
type spareFacts struct {
	held   uint64
	voters uint64 // a hash of the live ones
}

// tick starts a check if one is due.
func (c *spareCheck) tick(g *Replica) {
	mark := g.optional.mark
	if mark == nil || g.snaps.held.Index <= mark.SharedIndex || g.catchingUp {
		return
	}
	first, err := g.store.FirstIndex()
	reliesOnNeighbor := !votes(g.state.Conf, uint64(g.self)) && g.hasLocalVoter()
	if err != nil || first <= mark.SharedIndex+1 || reliesOnNeighbor {
		return
	}
	facts := spareFacts{held: g.snaps.held.Index}
	var remote, local []id.Node
	for _, voter := range g.state.Conf.GetVoters() {
		node := g.state.Members[id.Replica(voter)]
		if _, live := g.host.LiveNode(node); !live || node == g.host.Node {
			continue
		}
		facts.voters = 31*facts.voters + voter
		if g.host.SameDataCenter(node, g.host.Node) {
			local = append(local, node)
		} else {
			remote = append(remote, node)
		}
	}
	retryDue := !c.retryAt.IsZero() && !g.now.Before(c.retryAt)
	if facts == c.of && !retryDue {
		return
	}
	if len(remote) == 0 {
		remote = local
	}
	*c = spareCheck{of: facts}
	key, held := g.key, g.snaps.held
	g.host.Jobs.Inquiries.AddAlone(spareJob{g, facts}, func() {
		if !g.host.ensureSpare(key, remote, first-1, held) {
			g.Post(spareMissing{})
		}
	})
}

// spareJob names a check in flight.
type spareJob struct {
	g     *Replica
	facts spareFacts
}

// ensureSpare reports whether one of some nodes holds a snapshot at or after an index, or now fetches held.
func (h *Runtime) ensureSpare(key id.Group, nodes []id.Node, index uint64, held snapshot.Ref) bool {
	var reached []id.Node
	for _, node := range nodes {
		resp, err := h.askEntries(h.Ctx, h.CallTimeout, node, &key, 0)
		if err != nil {
			continue
		}
		if resp.Snapshot.GetIndex() >= index {
			return true
		}
		reached = append(reached, node)
	}
	return slices.ContainsFunc(reached, func(node id.Node) bool {
		var resp grouppb.PrefetchResponse
		return h.Ask(h.Ctx, node, wire.MethodPrefetch, snapfiles.FetchRequest(key, held), &resp) == nil && resp.Pending
	})
}

// spareMissing reports a check that has failed.
type spareMissing struct{}

func (spareMissing) handle(g *Replica) {
	if g.optional.isNewestOptional() {
		g.optional.spare.retryAt = g.now.Add(spareRetry)
	}
}

// fallBack restarts a replica whose snapshot is lost from an older one that a peer holds, or from the start of the
// log if older is zero. It reports whether the replica has had its last step. The log must reach back that far. It stays
// as it is, so the replica keeps its vote and every entry that it has acknowledged.
func (h *Runtime) fallBack(g *Replica, lost, older snapshot.Ref) bool {
	if first, err := h.Log.FirstIndex(g.localID); err != nil || first > older.Index+1 || h.Log.Health() != nil {
		return false
	}
	if older.Index != 0 {
		g.files.Pin(older)
		defer g.files.Unpin(older)
		if _, err := h.fetch(g, older, id.Node{}, nil, nil); err != nil {
			g.log.Warn("older snapshot not fetched", "snapshot", older.Index, "error", err)
			return false
		}
	}
	if _, err := Ask(h.Ctx, g, retireToFallBack{lost, older}); err != nil {
		return false
	}
	g.log.Warn("no other node has this replica's snapshot: replaying the log after an older one", "lost", lost.Index, "snapshot", older.Index)
	if err := h.registry.Restart(g, wire.ToldSnapshot{}); err != nil {
		g.log.Error("replica does not start again", "error", err)
	}
	return true
}

// retireToFallBack is retireToRestart that also names the older snapshot in the record, which Reopen writes.
type retireToFallBack struct{ lost, older snapshot.Ref }

func (r retireToFallBack) serve(g *Replica, reply func(struct{}, error)) {
	first, err := g.store.FirstIndex()
	if err != nil || first > r.older.Index+1 || g.record.Snapshot.GetIndex() != r.lost.Index {
		reply(struct{}{}, fmt.Errorf("group %s: %w: its snapshot or log has changed meanwhile", g.key, api.ErrBusy))
		return
	}
	retireToRestart{}.serve(g, func(done struct{}, err error) {
		if err == nil {
			g.record.Snapshot, g.record.Previous = grouplog.EncodeRef(r.older), nil
		}
		reply(done, err)
	})
}
