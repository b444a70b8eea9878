package replica

import (
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/snapfiles"
	"github.com/copycat-replication/copycat/raftgroup/internal/snapkeeper"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/snapshot"
)

// prefetchRequest names the call that asks a voter to fetch a group's newest snapshot.
type prefetchRequest struct {
	g    *Replica
	node id.Node
}

// askVotersToFetch has the other voters take the newest snapshot, because this one gives up the log for a fallback.
func (g *Replica) askVotersToFetch() {
	h, req := g.host, snapfiles.FetchRequest(g.key, g.state.Announced.Ref)
	for _, voter := range g.state.Conf.GetVoters() {
		if node := g.state.Members[id.Replica(voter)]; node != h.Node {
			h.Jobs.Inquiries.AddAlone(prefetchRequest{g, node}, func() {
				if err := h.Ask(h.Ctx, node, wire.MethodPrefetch, req, &grouppb.PrefetchResponse{}); err != nil {
					g.log.Debug("voter is not told to fetch the snapshot", "node", node.String(), "error", err)
				}
			})
		}
	}
}

// spareJob names a check in flight.
type spareJob struct {
	g            *Replica
	held, voters uint64
}

// ensureSpare carries out the action in a job.
func (h *Runtime) ensureSpare(g *Replica, spare snapkeeper.EnsureSpare) {
	key := g.key
	h.Jobs.Inquiries.AddAlone(spareJob{g, spare.Held.Index, spare.Voters}, func() {
		if !h.findSpare(key, spare) {
			g.Post(spareMissing{})
		}
	})
}

// findSpare reports whether one of the nodes holds a spare snapshot, or now fetches one.
func (h *Runtime) findSpare(key id.Group, spare snapkeeper.EnsureSpare) bool {
	var reached []id.Node
	for _, node := range spare.Nodes {
		resp, err := h.askEntries(h.Ctx, h.CallTimeout, node, &key, 0)
		if err != nil {
			continue
		}
		if resp.Snapshot.GetIndex() >= spare.From {
			return true
		}
		reached = append(reached, node)
	}
	return slices.ContainsFunc(reached, func(node id.Node) bool {
		var resp grouppb.PrefetchResponse
		return h.Ask(h.Ctx, node, wire.MethodPrefetch, snapfiles.FetchRequest(key, spare.Held), &resp) == nil && resp.Pending
	})
}

// spareMissing reports a check that has failed.
type spareMissing struct{}

func (spareMissing) handle(g *Replica) { g.snaps.SpareMissing(g.now) }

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
