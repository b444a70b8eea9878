package replica

import (
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/liveness"
)

// The leader expires a session that does without a lease as soon as its node refuses connections, has restarted
// or is silent. A wrong verdict ends that session and harms nothing else.
//
// Every voter has its host monitor the owners' nodes, and not only the leader. Otherwise the loss of the leader
// together with an owner would take two detections, one after the other.

// freshRefusal is how long a refused connection counts. A later process at that address may own a session.
const freshRefusal = time.Second

// earlyExpiry is a replica's state for the sessions that expire early.
type earlyExpiry struct {
	watch    liveness.OwnerWatch
	watchOf  *grouplog.State // from which watch was taken; nil: its sessions or members have changed since
	judgedIn uint64          // the term in which this leader has checked all owners; 0: another check is due
}

// onApplied must see the kind of every applied entry.
func (e *earlyExpiry) onApplied(kind grouplog.Kind) {
	if kind != grouplog.KindBatch && kind != grouplog.KindTick {
		e.watchOf = nil
	}
}

// updateWatch has the host monitor the nodes that this replica would have to judge as the leader.
func (e *earlyExpiry) updateWatch(g *Replica) {
	if e.watchOf != g.state { // a snapshot replaces the state
		e.setWatch(g, ownerWatch(g.state, g.self))
		e.watchOf = g.state
	}
}

// stopOwnerWatch ends the monitoring for a replica that has failed or is removed.
func stopOwnerWatch(g *Replica) {
	if g.timing != nil {
		g.timing.early.setWatch(g, liveness.OwnerWatch{})
	}
}

func (e *earlyExpiry) setWatch(g *Replica, watch liveness.OwnerWatch) {
	g.host.owners.Replace(g, e.watch, watch)
	*e = earlyExpiry{watch: watch}
}

// ownerWatch returns the nodes that a replica monitors. Only a voter monitors any.
func ownerWatch(st *grouplog.State, self id.Replica) (w liveness.OwnerWatch) {
	if st.Deleted || !votes(st.Conf, uint64(self)) {
		return w
	}
	inUse := false
	for _, s := range st.Sessions.Live {
		inUse = inUse || s.ExpiresEarly()
		if s.ExpiresEarly() && s.Node != st.Members[self] {
			w.Owners = append(w.Owners, s.Node)
		}
	}
	if !inUse {
		return w
	}
	slices.SortFunc(w.Owners, id.Node.Compare)
	w.Owners = slices.Compact(w.Owners)
	for _, voter := range st.Conf.GetVoters() {
		if id.Replica(voter) != self {
			w.Witnesses = append(w.Witnesses, st.Members[id.Replica(voter)])
		}
	}
	return w
}

// lostSessions returns the sessions that a leader must expire now. It checks them once in each term, after each
// change of the sessions, and when the host reports a suspicion.
func (e *earlyExpiry) lostSessions(g *Replica) (lost []*grouplog.Session) {
	if e.judgedIn == g.ledTerm {
		return nil
	}
	e.judgedIn = g.ledTerm
	isQuorum := func(wasHeard func(id.Node) bool) bool {
		return majority.Among(g.state.Conf.GetVoters(), func(voter uint64) bool {
			return id.Replica(voter) == g.self || wasHeard(g.state.Members[id.Replica(voter)])
		})
	}
	for _, node := range e.watch.Owners {
		incarnation, restarted := g.host.Restarts.Recent(node, g.now)
		// Without confirmation, the expiries of a leader that is cut off would commit when its links return.
		isDown := g.host.IsConfirmedDown(node, g.now.Add(-freshRefusal), isQuorum)
		for _, s := range g.state.Sessions.OfNode(node) {
			isReplaced := restarted && s.Incarnation < incarnation
			if s.ExpiresEarly() && (isDown || isReplaced) {
				lost = append(lost, s)
			}
		}
	}
	return lost
}

// ownerSuspected has a leader check the sessions that expire early.
type ownerSuspected struct{}

func (ownerSuspected) handle(g *Replica) {
	if g.timing != nil {
		g.timing.early.judgedIn = 0
	}
}

// monitorOwners is the part of a tick that watches the nodes with sessions that expire early.
func (h *Runtime) monitorOwners() {
	for _, node := range h.owners.Monitored() {
		h.Silence.FollowAny(node)
		if h.IsUnresponsive(node) {
			h.CheckOwner(node)
		}
	}
}

// CheckOwner tells the leaders on this host that a node's process may have ended.
func (h *Runtime) CheckOwner(node id.Node) {
	for _, g := range h.owners.GroupsOf(node) {
		if g.SharedStatus().IsLeader {
			g.Post(ownerSuspected{})
		}
	}
}
