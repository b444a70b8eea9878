package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

// rebuildPause is the pause before a replica with a write in flight is asked again to stop.
const rebuildPause = 5 * time.Millisecond

// retireToRebuild is retireToRestart that also ends the subscriptions.
type retireToRebuild struct{}

func (retireToRebuild) serve(g *Replica, reply func(struct{}, error)) {
	if !g.retired { // before the writes have ended, because a group's only voter may never be without one
		g.sessions.evict(g, api.ErrRebuilt)
	}
	retireToRestart{}.serve(g, reply)
}

// RetireToRebuild takes a replica offline once its writes have ended. After a success, the caller must reopen it.
func (h *Runtime) RetireToRebuild(ctx context.Context, g *Replica) error {
	for ctx.Err() == nil {
		// The step is awaited even if ctx ends, or nobody would reopen the replica.
		if _, err := Ask(h.Ctx, g, retireToRebuild{}); !errors.Is(err, api.ErrBusy) {
			return err
		}
		_ = h.Sleep(ctx, rebuildPause) // the loop checks ctx
	}
	return fmt.Errorf("group %s: a write is in flight: %w", g.key, ctx.Err())
}

// ReopenRebuilt writes the update that plan makes of an offline replica's log, and opens the replica again.
// If plan or the write fails, it opens the replica as it was.
func (h *Runtime) ReopenRebuilt(g *Replica, plan func(st wal.GroupState, lastTerm uint64) (wal.Update, error)) error {
	g.files.StopRemoving()
	failure := h.writePlanned(g.localID, plan)
	st, err := h.Log.State(g.localID)
	if err == nil {
		_, err = h.openRepaired(st, g.store.repaired)
	}
	return errors.Join(failure, err)
}

func (h *Runtime) writePlanned(local uint64, plan func(wal.GroupState, uint64) (wal.Update, error)) error {
	st, err := h.Log.State(local)
	if err != nil {
		return err
	}
	term, err := h.Log.Term(local, st.LastIndex)
	if err != nil {
		return err
	}
	u, err := plan(st, term)
	if err != nil {
		return err
	}
	u.UseReserve = true // the group can free space only once it has a quorum
	return h.Write(u)
}
