package raftgroup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/wal"
)

const (
	// erasePause is how long the host waits before it asks again for the removal
	// of a log that a full disk has refused.
	erasePause    = 500 * time.Millisecond
	maxErasePause = 10 * time.Second
)

// offlineReplicas holds the replicas that are off the host's lists while the log store
// still has them: their logs, and files, are being removed, or they are about to
// start again. Until that is done no other replica of their structure is
// made, or the next start would find two of one group. A full disk can make it
// last. The host's mu guards it.
type offlineReplicas map[*Group]offlinePhase

// offlinePhase is what is to become of an offline replica.
type offlinePhase uint8

const (
	offlineRemoving   offlinePhase = iota + 1 // its log and its files are being removed
	offlineWaiting                            // it is to start again, and is not being started just now
	offlineRestarting                         // it is being started
	offlineCancelled                          // likewise, and its group has said since that it was removed
)

// has reports whether any is of a structure.
func (o offlineReplicas) has(s id.Structure) bool {
	for g := range o {
		if g.key.Structure == s {
			return true
		}
	}
	return false
}

// restarting reports whether any is about to start again.
func (o offlineReplicas) restarting() bool {
	for _, phase := range o {
		if phase != offlineRemoving {
			return true
		}
	}
	return false
}

// takeOffline takes a replica off the host's lists, in its last step; false: that was
// another one, and this is a call which came too late for it.
func (h *Host) takeOffline(g *Group, again bool) bool {
	if g.retired {
		return false
	}
	h.mu.Lock()
	h.offline[g] = offlineRemoving
	if again {
		h.offline[g] = offlineWaiting
	}
	h.mu.Unlock()
	h.unlist(g)
	return true
}

// unlist takes a replica off the host, which is its last step.
func (h *Host) unlist(g *Group) {
	h.drop(g)
	g.forgetAppends()
	g.retire()
	h.watch.wake(g)
	h.stopTicking(g)
}

// endOffline ends what takeOffline has begun.
func (h *Host) endOffline(g *Group) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.offline, g)
}

// isRestarting reports whether a replica stands still because it is about to
// start again.
func (h *Host) isRestarting(key id.Group, r id.Replica) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	for g, phase := range h.offline {
		if phase != offlineRemoving && g.key == key && g.self == r {
			return true
		}
	}
	return false
}

// restarting lists the replicas that are about to start again.
func (h *Host) restarting() []*Group {
	h.mu.Lock()
	defer h.mu.Unlock()
	var out []*Group
	for g, phase := range h.offline {
		if phase != offlineRemoving {
			out = append(out, g)
		}
	}
	slices.SortFunc(out, func(a, b *Group) int { return cmp.Compare(a.localID, b.localID) }) // a replay must not depend on map order
	return out
}

// claimErase reports whether the caller is to remove what is left of a replica that has
// been taken off before. If not, it is being removed, or has been; or it was being
// started again, and restartReplica sees to it; or it runs again, as another Group under
// which the log must not go.
func (h *Host) claimErase(g *Group) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch h.offline[g] {
	case offlineWaiting:
		h.offline[g] = offlineRemoving
		return true
	case offlineRestarting:
		h.offline[g] = offlineCancelled
	}
	return false
}

// beginRestart begins to start a replica again; false: it is to go instead.
func (h *Host) beginRestart(g *Group) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.offline[g] != offlineWaiting {
		return false
	}
	h.offline[g] = offlineRestarting
	return true
}

// endRestart ends what beginRestart has begun; false: the replica is to go.
func (h *Host) endRestart(g *Group, err error) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.offline[g] == offlineCancelled:
		h.offline[g] = offlineRemoving
		return false
	case err == nil:
		delete(h.offline, g)
	default:
		h.offline[g] = offlineWaiting
	}
	return true
}

// currentOrOffline finds the replica of a structure that is here. While one is
// offline, it is an error.
func (h *Host) currentOrOffline(s id.Structure) (*Group, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.offline.has(s) {
		return nil, fmt.Errorf("structure %s: the replica here is still being removed, or is about to start again", s)
	}
	return h.current[s], nil
}

// erase removes the log and the snapshots of a replica that takeOffline has taken
// off. After an error because of a full disk it goes on beside the caller, until
// there is room.
func (h *Host) erase(g *Group) error {
	g.files.gone.Store(true)
	err := h.write(wal.Update{Group: g.localID, Remove: true})
	if errors.Is(err, wal.ErrDiskFull) && h.spawn(func() { h.eraseWhenRoom(g) }) {
		return fmt.Errorf("remove replica %d: not before there is room: %w", g.localID, err)
	}
	defer h.endOffline(g) // with its files: whoever leaves waits for them too
	if err != nil {
		return fmt.Errorf("remove replica %d: %w", g.localID, err)
	}
	if err := g.files.removeAll(h.snaps, g.localID); err != nil {
		return fmt.Errorf("remove snapshots of replica %d: %w", g.localID, err)
	}
	return nil
}

// eraseWhenRoom tries again to remove a replica that a full disk has kept.
func (h *Host) eraseWhenRoom(g *Group) {
	for pause := erasePause; ; pause = min(2*pause, maxErasePause) {
		if h.sleep(h.ctx, pause) != nil {
			return // the next start finds it, and asks its group again
		}
		err := h.write(wal.Update{Group: g.localID, Remove: true})
		if errors.Is(err, wal.ErrDiskFull) {
			continue
		}
		if err == nil {
			err = g.files.removeAll(h.snaps, g.localID)
		}
		h.endOffline(g)
		if err != nil {
			g.log.Error("what is left of a removed replica stays until the next start", "error", err)
			return
		}
		g.log.Info("removed what was left of a replica, now that there is room")
		return
	}
}

// restartReplica starts a replica again that takeOffline has taken off: it tries until it
// has, or the log takes nothing any more, or the host closes, or the group has
// said meanwhile that it was removed.
func (h *Host) restartReplica(g *Group, behind toldSnapshot) error {
	for pause := repairPause; h.beginRestart(g); pause = min(2*pause, maxRepairPause) {
		now, err := h.reopen(g, behind)
		if !h.endRestart(g, err) {
			return h.removeRestarted(g, now)
		}
		if err == nil || h.logHasFailed() || errors.Is(err, wal.ErrClosed) {
			return err
		}
		g.log.Warn("replica does not start again yet", "error", err)
		if h.sleep(h.ctx, pause) != nil {
			return err
		}
		// The log may want what it has refused of this group first. Who starts
		// over from the log's state does not owe that any more.
		if _, err := h.log.State(g.localID); err != nil {
			g.log.Warn("state of a replica that is to start again is not read", "error", err)
		}
	}
	return nil
}

// removeRestarted removes a replica of which its group has said, while it was being started
// again, that it was removed. now is what it runs as; nil: it does not.
func (h *Host) removeRestarted(g, now *Group) (err error) {
	if now == nil {
		err = h.erase(g)
	} else {
		_, err = h.remove(h.ctx, now, nil)
		h.endOffline(g)
	}
	h.joinIfAwaited(g.key.Structure, id.Node{})
	return err
}

// remove takes a replica off this node: its log, its snapshots, its place in
// the host. Its local number is never used again. keep, if not nil, is asked in
// the replica's last step, and may still say no: then nothing happens and false
// is returned. Subscriptions that hang on the replica wait for another one.
// True with an error says that it is gone, and that something of its log or its
// files is left for now.
//
// If ctx ends before the replica's last step, nothing happens. The step is waited for
// all the same: whoever has taken the replica off has to erase it.
func (h *Host) remove(ctx context.Context, g *Group, keep func() bool) (bool, error) {
	retired, err := inStep(h.ctx, g, func(reply func(bool, error)) {
		switch {
		case ctx.Err() != nil:
			reply(false, fmt.Errorf("group %s: replica not removed: %w", g.key, context.Cause(ctx)))
		case keep != nil && keep():
			reply(false, nil)
		case !h.takeOffline(g, false):
			reply(false, ErrClosed)
		default:
			reply(true, nil)
		}
	})
	switch {
	case errors.Is(err, ErrClosed): // retired before
		if now := h.runsAgain(g); now != nil && keep == nil {
			return h.remove(ctx, now, nil)
		}
		if !h.claimErase(g) {
			return true, nil
		}
	case err != nil || !retired:
		return false, err
	}
	return true, h.erase(g)
}

// reopen opens a replica anew whose group has been dropped. What that one
// had submitted is durable, or never will be, before this reads the log.
func (h *Host) reopen(g *Group, behind toldSnapshot) (*Group, error) {
	g.files.stopRemoving() // those of the replica as it starts again begin with what is written here
	u := wal.Update{Group: g.localID}
	meta := g.record
	if behind.Index != 0 {
		st, err := h.log.State(g.localID)
		if err != nil {
			return nil, err
		}
		hard := st.HardState
		if hard == nil {
			hard = &raftpb.HardState{}
		}
		durable, _, err := decodeReplica(st.Meta)
		if err != nil {
			return nil, fmt.Errorf("group %s: start again: %w", g.key, err)
		}
		meta.Previous, meta.Snapshot = durable.Previous, durable.Snapshot
		if behind.Index > meta.Snapshot.GetIndex() { // the log may begin behind one that it has got meanwhile
			meta.Previous, meta.Snapshot = meta.Snapshot, grouplog.EncodeRef(behind.SnapshotRef)
		}
		u.Compact = &wal.Mark{Index: behind.Index, Term: behind.Term}
		u.HardState = &raftpb.HardState{
			Term: new(max(hard.GetTerm(), behind.toldIn)), Vote: new(hard.GetVote()), Commit: new(max(hard.GetCommit(), behind.Index)),
		}
		if behind.toldIn > hard.GetTerm() {
			u.HardState.Vote = new(uint64(0)) // a vote is for its term
		}
	}
	data, err := encodeReplica(meta, g.genesis)
	if err != nil {
		return nil, err
	}
	u.Meta = data
	if err := h.write(u); err != nil {
		return nil, fmt.Errorf("group %s: start again: %w", g.key, err)
	}
	st, err := h.log.State(g.localID)
	if err != nil {
		return nil, fmt.Errorf("group %s: start again: %w", g.key, err)
	}
	g.log.Info("replica starts again, its log is mended", "behind", behind.Index)
	return h.openRepaired(st, g.store.repaired)
}
