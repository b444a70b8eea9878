package replica

import (
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// SessionNodes asks for the node of each live session.
type SessionNodes struct{ OnlyEarlyExpiry bool }

func (q SessionNodes) serve(g *Replica, reply func(map[uint64]id.Node, error)) {
	if g.state == nil {
		reply(nil, nil)
		return
	}
	nodes := make(map[uint64]id.Node, len(g.state.Sessions.Live))
	for session, s := range g.state.Sessions.Live {
		if !q.OnlyEarlyExpiry || s.ExpiresEarly() {
			nodes[session] = s.Node
		}
	}
	reply(nodes, nil)
}

// Subscribers asks the leader which nodes have sessions. It does not wake the group.
type Subscribers struct{}

func (Subscribers) serve(g *Replica, reply func([]id.Node, error)) {
	if err := g.requireLeader(); err != nil {
		reply(nil, err)
		return
	}
	reply(subscriberNodes(g.state), nil)
}

// subscriberNodes lists the nodes that have sessions, in order.
func subscriberNodes(st *grouplog.State) (nodes []id.Node) {
	for _, s := range st.Sessions.Live {
		nodes = append(nodes, s.Node)
	}
	slices.SortFunc(nodes, id.Node.Compare)
	return slices.Compact(nodes)
}

func otherSubscribers(st *grouplog.State, self id.Node) []id.Node {
	return slices.DeleteFunc(subscriberNodes(st), func(n id.Node) bool { return n == self })
}
