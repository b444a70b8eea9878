package raftgroup

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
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
type offlineReplicas struct {
	host   *Host
	phases map[*replica.Replica]offlinePhase
}

// offlinePhase is what is to become of an offline replica.
type offlinePhase uint8

const (
	offlineRemoving   offlinePhase = iota + 1 // its log and its files are being removed
	offlineWaiting                            // it is to start again, and is not being started just now
	offlineRestarting                         // it is being started
	offlineCancelled                          // likewise, and its group has said since that it was removed
)

// has reports whether any is of a structure.
func (o *offlineReplicas) has(s id.Structure) bool {
	for g := range o.phases {
		if g.Key().Structure == s {
			return true
		}
	}
	return false
}

// anyRestarting reports whether any is about to start again.
func (o *offlineReplicas) anyRestarting() bool {
	for _, phase := range o.phases {
		if phase != offlineRemoving {
			return true
		}
	}
	return false
}

// MarkOffline records that a replica, in its last step, is about to be removed or to start again.
func (o *offlineReplicas) MarkOffline(g *replica.Replica, again bool) {
	phase := offlineRemoving
	if again {
		phase = offlineWaiting
	}
	o.host.mu.Lock()
	defer o.host.mu.Unlock()
	o.markLocked(g, phase)
}

func (o *offlineReplicas) markLocked(g *replica.Replica, phase offlinePhase) {
	lazymap.Put(&o.phases, g, phase)
}

// endOffline ends what MarkOffline has begun.
func (o *offlineReplicas) endOffline(g *replica.Replica) {
	o.host.mu.Lock()
	defer o.host.mu.Unlock()
	delete(o.phases, g)
}

// isRestarting reports whether a replica stands still because it is about to
// start again.
func (o *offlineReplicas) isRestarting(key id.Group, r id.Replica) bool {
	return slices.ContainsFunc(o.restarting(), func(g *replica.Replica) bool { return g.Key() == key && g.ID() == r })
}

// restarting lists the replicas that are about to start again.
func (o *offlineReplicas) restarting() []*replica.Replica {
	o.host.mu.Lock()
	defer o.host.mu.Unlock()
	var out []*replica.Replica
	for g, phase := range o.phases {
		if phase != offlineRemoving {
			out = append(out, g)
		}
	}
	slices.SortFunc(out, func(a, b *replica.Replica) int { return cmp.Compare(a.LocalID(), b.LocalID()) }) // a replay must not depend on map order
	return out
}

// claimErase reports whether the caller is to remove what is left of a replica that has
// been taken off before. If not, it is being removed, or has been; or it was being
// started again, and Restart sees to it; or it runs again, as another Replica under
// which the log must not go.
func (o *offlineReplicas) claimErase(g *replica.Replica) bool {
	o.host.mu.Lock()
	defer o.host.mu.Unlock()
	switch o.phases[g] {
	case offlineWaiting:
		o.phases[g] = offlineRemoving
		return true
	case offlineRestarting:
		o.phases[g] = offlineCancelled
	}
	return false
}

// beginRestart begins to start a replica again; false: it is to go instead.
func (o *offlineReplicas) beginRestart(g *replica.Replica) bool {
	o.host.mu.Lock()
	defer o.host.mu.Unlock()
	if o.phases[g] != offlineWaiting {
		return false
	}
	o.phases[g] = offlineRestarting
	return true
}

// endRestart ends what beginRestart has begun; false: the replica is to go.
func (o *offlineReplicas) endRestart(g *replica.Replica, err error) bool {
	o.host.mu.Lock()
	defer o.host.mu.Unlock()
	switch {
	case o.phases[g] == offlineCancelled:
		o.phases[g] = offlineRemoving
		return false
	case err == nil:
		delete(o.phases, g)
	default:
		o.phases[g] = offlineWaiting
	}
	return true
}

// currentOrOffline finds the replica of a structure that is here. While one is
// offline, it is an error.
func (o *offlineReplicas) currentOrOffline(s id.Structure) (*replica.Replica, error) {
	h := o.host
	h.mu.Lock()
	defer h.mu.Unlock()
	if o.has(s) {
		return nil, fmt.Errorf("structure %s: the replica here is still being removed, or is about to start again", s)
	}
	return h.registry.current[s], nil
}

// erase removes the log and the snapshots of a replica that MarkOffline has taken
// off. After an error because of a full disk it goes on beside the caller, until
// there is room.
func (o *offlineReplicas) erase(g *replica.Replica) error {
	h := o.host
	g.Dir().Files.Gone.Store(true)
	err := h.env.Write(wal.Update{Group: g.LocalID(), Remove: true})
	if errors.Is(err, wal.ErrDiskFull) && h.env.Spawn(func() { o.eraseWhenRoom(g) }) {
		return fmt.Errorf("remove replica %d: not before there is room: %w", g.LocalID(), err)
	}
	defer o.endOffline(g) // with its files: whoever leaves waits for them too
	if err != nil {
		return fmt.Errorf("remove replica %d: %w", g.LocalID(), err)
	}
	if err := g.Dir().Files.RemoveAll(h.env.Snapshots, g.LocalID()); err != nil {
		return fmt.Errorf("remove snapshots of replica %d: %w", g.LocalID(), err)
	}
	return nil
}

// eraseWhenRoom tries again to remove a replica that a full disk has kept.
func (o *offlineReplicas) eraseWhenRoom(g *replica.Replica) {
	h := o.host
	for pause := erasePause; ; pause = min(2*pause, maxErasePause) {
		if h.env.Sleep(h.env.Ctx, pause) != nil {
			return // the next start finds it, and asks its group again
		}
		err := h.env.Write(wal.Update{Group: g.LocalID(), Remove: true})
		if errors.Is(err, wal.ErrDiskFull) {
			continue
		}
		if err == nil {
			err = g.Dir().Files.RemoveAll(h.env.Snapshots, g.LocalID())
		}
		o.endOffline(g)
		if err != nil {
			g.Logger().Error("what is left of a removed replica stays until the next start", "error", err)
			return
		}
		g.Logger().Info("removed what was left of a replica, now that there is room")
		return
	}
}

// Restart starts a replica again that MarkOffline has taken off: it tries until it
// has, or the log takes nothing any more, or the host closes, or the group has
// said meanwhile that it was removed.
func (o *offlineReplicas) Restart(g *replica.Replica, behind wire.ToldSnapshot) error {
	h := o.host
	for pause := replica.RepairPause; o.beginRestart(g); pause = min(2*pause, replica.MaxRepairPause) {
		now, err := h.rt.Reopen(g, behind)
		if !o.endRestart(g, err) {
			return o.removeRestarted(g, now)
		}
		if err == nil || h.env.LogHasFailed() || errors.Is(err, wal.ErrClosed) {
			return err
		}
		g.Logger().Warn("replica does not start again yet", "error", err)
		if h.env.Sleep(h.env.Ctx, pause) != nil {
			return err
		}
		// The log may want what it has refused of this group first. Who starts
		// over from the log's state does not owe that any more.
		if _, err := h.env.Log.State(g.LocalID()); err != nil {
			g.Logger().Warn("state of a replica that is to start again is not read", "error", err)
		}
	}
	return nil
}

// removeRestarted removes a replica of which its group has said, while it was being started
// again, that it was removed. now is what it runs as; nil: it does not.
func (o *offlineReplicas) removeRestarted(g, now *replica.Replica) (err error) {
	if now == nil {
		err = o.erase(g)
	} else {
		_, err = o.remove(now, replica.Retire{Ctx: o.host.env.Ctx})
		o.endOffline(g)
	}
	o.host.joins.JoinIfAwaited(g.Key().Structure, id.Node{})
	return err
}

// remove takes a replica off this node: its log, its snapshots, its place in
// the host. Its local number is never used again. how is checked in
// the replica's last step, and may still say no: then nothing happens and false
// is returned. Subscriptions that hang on the replica wait for another one.
// True with an error says that it is gone, and that something of its log or its
// files is left for now.
//
// If how.Ctx ends before the replica's last step, nothing happens. The step is waited for
// all the same: whoever has taken the replica off has to erase it.
func (o *offlineReplicas) remove(g *replica.Replica, how replica.Retire) (bool, error) {
	retired, err := replica.Ask(o.host.env.Ctx, g, how)
	switch {
	case errors.Is(err, api.ErrClosed): // retired before
		if now := o.host.registry.runsAgain(g); now != nil && !how.UnlessMember && how.Evict == nil {
			return o.remove(now, how)
		}
		if !o.claimErase(g) {
			return true, nil
		}
	case err != nil || !retired:
		return false, err
	}
	return true, o.erase(g)
}
