package raftgroup

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

const (
	// parkedCheckPause is how often the leader of a parked replica's group is asked whether it may stay.
	parkedCheckPause = 10 * time.Second
	// parkedPatience is how long a parked replica stays while no leader answers. A group that was
	// deleted, recovered or promoted never answers again.
	parkedPatience = 30 * time.Second
	// maxParked bounds those checks. A replica for which a subscription waits is parked even so.
	maxParked = 1024
)

// parkedReplicas holds the replicas that their groups have removed, and whose data a join may use again: see
// internal/replica/parked.go. They are on none of the registry's lists. The host's mu guards it.
type parkedReplicas struct {
	host        *Host
	byStructure map[id.Structure]*parkedReplica
}

type parkedReplica struct {
	g       *replica.Replica // it is never stepped
	expires time.Time
	checkAt time.Time

	// Owned by the check.
	leader      id.Node
	confirmedAt time.Time
}

// Park is Remove, but keeps the replica's snapshot and log for a join.
func (pr *parkedReplicas) Park(g *replica.Replica) (bool, error) {
	h := pr.host
	retire := replica.Retire{Ctx: h.env.Ctx}
	if retired, err := replica.Ask(h.env.Ctx, g, retire); err != nil || !retired {
		return h.offline.remove(g, retire) // it may have started again
	}
	if !pr.admits(g.Key().Structure) {
		return true, h.offline.erase(g)
	}
	parked, err := h.rt.Park(g)
	if err != nil {
		g.Logger().Warn("a removed replica cannot be parked, and is erased", "error", err)
		return true, h.offline.erase(g)
	}
	g.Logger().Info("the removed replica is parked, in case this node joins its group again", "for", replica.ParkTime)
	pr.KeepParked(parked)
	h.offline.endOffline(g) // only now, so that a join finds one or the other
	return true, nil
}

func (pr *parkedReplicas) admits(s id.Structure) bool {
	h := pr.host
	h.mu.Lock()
	defer h.mu.Unlock()
	hasPlace := len(pr.byStructure) < maxParked || h.subscribers.awaitedLocked(s)
	return hasPlace && !h.env.Leaving.Load()
}

// KeepParked lists a parked replica. A restart does not extend its time.
func (pr *parkedReplicas) KeepParked(g *replica.Replica) {
	h := pr.host
	now, age := h.env.Clock.Now(), max(h.env.Wall().Sub(g.ParkedSince()), 0)
	p := &parkedReplica{g: g, expires: now.Add(replica.ParkTime - age), confirmedAt: now}
	h.mu.Lock()
	defer h.mu.Unlock()
	if other := pr.byStructure[g.Key().Structure]; other != nil { // an earlier erasure has failed
		h.offline.markLocked(other.g, offlineRemoving)
		h.env.Jobs.Questions.Add(func() { pr.erase(other.g, "a later replica was parked") })
	}
	lazymap.Put(&pr.byStructure, g.Key().Structure, p)
}

// of returns the parked replica of a structure, or nil.
func (pr *parkedReplicas) of(s id.Structure) *replica.Replica {
	pr.host.mu.Lock()
	defer pr.host.mu.Unlock()
	if p := pr.byStructure[s]; p != nil {
		return p.g
	}
	return nil
}

// claim reports whether the caller now owns a parked replica. It is offline then, until it is erased or reused.
func (pr *parkedReplicas) claim(g *replica.Replica) bool {
	h, s := pr.host, g.Key().Structure
	h.mu.Lock()
	defer h.mu.Unlock()
	if p := pr.byStructure[s]; p == nil || p.g != g {
		return false
	}
	delete(pr.byStructure, s)
	h.offline.markLocked(g, offlineRemoving)
	return true
}

// erase erases a replica that the caller has claimed.
func (pr *parkedReplicas) erase(g *replica.Replica, why string) {
	g.Logger().Info("erasing a parked replica", "why", why)
	if err := pr.host.offline.erase(g); err != nil {
		g.Logger().Error("something of a removed replica is left on this node", "error", err)
	}
}

// tick starts the checks that are due.
func (pr *parkedReplicas) tick() {
	h := pr.host
	now, isUrgent := h.env.Clock.Now(), h.env.Leaving.Load() || h.env.DiskFull.Load()
	var due []*parkedReplica
	h.mu.Lock()
	for _, p := range pr.byStructure {
		if isUrgent || !now.Before(p.checkAt) {
			p.checkAt, due = now.Add(parkedCheckPause), append(due, p)
		}
	}
	h.mu.Unlock()
	slices.SortFunc(due, func(a, b *parkedReplica) int { return cmp.Compare(a.g.LocalID(), b.g.LocalID()) }) // a replay must not depend on map order
	for _, p := range due {
		h.env.Jobs.Questions.AddAlone(p, func() { pr.check(p) })
	}
}

// check erases a parked replica, unless this node can afford it and its group confirms that it is of use.
func (pr *parkedReplicas) check(p *parkedReplica) {
	why := p.nodeObjection(pr.host)
	if why == "" {
		why = p.groupObjection(pr.host.env)
	}
	if why != "" && pr.claim(p.g) {
		pr.erase(p.g, why)
	}
}

// nodeObjection says why this node keeps the replica no longer, or returns "".
func (p *parkedReplica) nodeObjection(h *Host) string {
	_, hasAnother := h.registry.currentOf(p.g.Key().Structure)
	size := p.g.Dir().Files.Names()[0].Size
	switch {
	case h.env.Leaving.Load():
		return "this node leaves"
	case hasAnother:
		return "this node has another replica of the structure"
	case !h.env.Clock.Now().Before(p.expires):
		return "no join has used it in time"
	case h.env.Log.Health() != nil || !h.env.Snapshots.HasRoom(uint64(size)):
		return "the disk is short of space"
	}
	return ""
}

// outdated is why a parked replica is erased that the leader does not call reusable.
const outdated = "its group has dropped the log after its snapshot or rotated its key"

// groupObjection asks the leader, and says why the replica must go, or returns "".
func (p *parkedReplica) groupObjection(env *hostenv.Env) string {
	var resp grouppb.StandingResponse
	err := env.AskLeader(p.g.Key().Structure, &p.leader, wire.MethodStanding, p.g.DescribeParked(), &resp)
	switch now := env.Clock.Now(); {
	case err == nil && resp.Reusable:
		p.confirmedAt = now
	case err == nil:
		return outdated
	case errors.Is(err, wire.ErrGone):
		return "its structure was deleted"
	case env.Ctx.Err() == nil && now.Sub(p.confirmedAt) >= parkedPatience:
		return "no leader of its group answers"
	}
	return ""
}

// useParked ends a join with the structure's parked replica, if the grant allows that. Otherwise it erases
// that replica first, so that the disk never has two of one group. It returns nil if the join must go on.
func (n *joiner) useParked(h *Host) (*replica.Replica, error) {
	parked := h.parked.of(n.structure)
	if parked == nil {
		return nil, nil
	}
	h.mu.Lock()
	err := h.registry.beginCreateLocked(n.grant.genesis)
	h.mu.Unlock()
	if err != nil {
		return nil, err
	}
	defer h.registry.endCreate(n.grant.genesis.Token)
	if !h.parked.claim(parked) {
		return h.offline.currentOrOffline(n.structure) // a check is erasing it
	}
	if n.grant.reuses != parked {
		h.parked.erase(parked, outdated)
		return h.offline.currentOrOffline(n.structure)
	}
	g, err := h.rt.Unpark(parked, n.grant.replica)
	n.discardJoiner(h) // the ID may be on disk, even after an error
	if err != nil {
		h.parked.erase(parked, err.Error())
		return nil, fmt.Errorf("group %s: reuse the parked replica: %w", parked.Key(), err)
	}
	h.offline.endOffline(parked)
	g.Logger().Info("the new replica starts from the parked one", "was", uint64(parked.ID()))
	return g, nil
}
