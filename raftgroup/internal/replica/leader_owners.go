package replica

import (
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// A node without a replica cannot close its sessions. The leader cannot tell from elapsed time whether
// such a session is still in use, because the snapshot for a new replica can take arbitrarily long. So it asks the
// node, and expires only the sessions that the node disowns. A node that does not answer, or whose release
// lacks the method, keeps its sessions.

// ownerCheckInterval is how long a node has no replica before the leader asks it, and the pause between requests.
const ownerCheckInterval = hostenv.ResubscribeTime

// ownerChecks holds, for each detached session, when the leader next asks its node.
type ownerChecks map[uint64]time.Time

// isDetached reports whether a session's process runs but has no replica. It leaves out sessions with a
// TTL, which expire by themselves, and groups of passive subscriptions, which wait for a replica indefinitely.
func isDetached(g *Replica, s *grouplog.Session, nodes []api.Node) bool {
	if _, member := g.state.ReplicaOn(s.Node); member || s.TTL > 0 {
		return false
	}
	return !isMissing(s, nodes) && !g.sessions.onlyFollowed()
}

// tick sends the requests that are due. It also repeats those whose answer or whose expiry was lost.
func (c *ownerChecks) tick(g *Replica, nodes []api.Node) {
	maps.DeleteFunc(*c, func(session uint64, _ time.Time) bool {
		s := g.state.Sessions.Live[session]
		return s == nil || !isDetached(g, s, nodes)
	})
	var due map[id.Node][]uint64
	for session, s := range g.state.Sessions.Live {
		at, known := (*c)[session]
		if !isDetached(g, s, nodes) || g.now.Before(at) {
			continue
		}
		lazymap.Put(c, session, g.now.Add(ownerCheckInterval))
		if known {
			lazymap.Put(&due, s.Node, append(due[s.Node], session))
		}
	}
	if len(due) == 0 {
		return
	}
	for _, node := range slices.SortedFunc(maps.Keys(due), id.Node.Compare) { // a replay must not depend on map order
		slices.Sort(due[node])
		g.host.askOwner(g, node, due[node])
	}
}

// next returns when tick next has work, or zero. The result is not current if tick has yet to see a detached session.
func (c ownerChecks) next(g *Replica, nodes []api.Node) (next time.Time, current bool) {
	for session, s := range g.state.Sessions.Live {
		if !isDetached(g, s, nodes) {
			continue
		}
		at, known := c[session]
		if !known {
			return time.Time{}, false
		}
		next = sched.Earlier(next, at)
	}
	return next, true
}

// ownerRequest names the RPC that asks a node about its sessions.
type ownerRequest struct {
	g    *Replica
	node id.Node
}

// askOwner asks a node, without waiting, which of its sessions it no longer uses.
func (h *Runtime) askOwner(g *Replica, node id.Node, sessions []uint64) {
	structure := g.key.Structure
	h.Jobs.Inquiries.AddAlone(ownerRequest{g, node}, func() {
		var resp wire.Sessions
		err := h.Ask(h.Ctx, node, wire.MethodDisowned, &wire.Sessions{Structure: structure[:], Sessions: sessions}, &resp)
		if err != nil {
			g.log.Debug("node does not say whether it uses its sessions", "node", node.String(), "error", err)
			return
		}
		if len(resp.Sessions) > 0 {
			g.Post(disowned{node: node, sessions: resp.Sessions})
		}
	})
}

// disowned lists sessions that their node no longer uses. A subscription never takes a session up again,
// so the answer stays true however late it arrives.
type disowned struct {
	node     id.Node
	sessions []uint64
}

func (r disowned) handle(g *Replica) {
	if !g.leadsNow() {
		return
	}
	for _, session := range r.sessions {
		s := g.state.Sessions.Live[session]
		if s == nil || s.Node != r.node {
			continue
		}
		g.log.Info("expiring a session that its node has disowned", "session", s.ID, "node", s.Node.String(), "last", s.Last)
		g.quietness.wakeUp(g, id.Node{})
		proposeOrRetry(g, grouplog.KindSessionExpire, &grouppb.SessionExpire{Session: s.ID, Last: s.Last})
	}
}
