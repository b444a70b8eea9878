package replica

import (
	"fmt"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/snapshot"
)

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
