package roster

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// reviewInterval is how often a node looks for unused nodes. It looks only while a node is down and not yet unused.
const reviewInterval = 5 * time.Second

// usageRequest is the request of rpc.MethodRoster that asks for a usage, and not for a report.
type usageRequest struct {
	Nodes []id.Node `json:"nodes"`
	// Outdated, if set, makes it a request to record those nodes as outdated. It has no answer.
	Outdated []datadir.Peer `json:"outdated,omitempty"`
}

// usage is what one node knows of the nodes in a usageRequest.
type usage struct {
	// Free are those that are down, and in none of its groups.
	Free []id.Node `json:"free,omitempty"`
	// CatalogVoters is set only by the catalog's leader.
	CatalogVoters []id.Node `json:"catalog_voters,omitempty"`

	err error
}

// review finds the nodes that have become unused. A node sees only its own groups, so all live voting peers must confirm it.
func (s *Service) review(ctx context.Context, peers []id.Node) {
	before := s.Roster.records()
	var down []id.Node
	for node, p := range before {
		switch {
		case !isExpected(p), p.Unused, slices.Contains(peers, node):
		case p.Down == 0:
			return // it may be restarting, and its groups cannot be asked
		default:
			down = append(down, node)
		}
	}
	free := s.findFree(ctx, down, peers)
	if len(free) == 0 {
		return
	}
	err := s.Roster.change(func(all records) {
		for _, node := range free {
			if p := all[node]; p == before[node] { // otherwise it has returned meanwhile
				p.Unused = true
				all[node] = p
				s.Log.Info("a node that is down is no longer a member of any structure", "node", node.String())
			}
		}
	})
	if err != nil {
		s.Log.Debug("the roster is not stored", "error", err) // the next update tries again
	}
}

// findFree returns those of the nodes that neither this node nor a peer has in a group. It returns none unless
// every peer has answered, and they include the catalog's leader and a majority of its voters.
// Without that quorum a whole site may be lost, and its groups have replaced nobody.
func (s *Service) findFree(ctx context.Context, nodes, peers []id.Node) []id.Node {
	own := s.usageOf(nodes)
	if len(own.Free) == 0 {
		return nil
	}
	request := usageRequest{Nodes: slices.Clone(own.Free)} // the loop below shortens own.Free while calls are in flight
	ask := func(ctx context.Context, peer id.Node) usage {
		u, err := rpc.CallJSON[usage](ctx, s.Transport, peer, rpc.MethodRoster, request)
		u.err = err
		return u
	}
	free, hasQuorum := own.Free, s.hasMajority(own.CatalogVoters, peers)
	for _, u := range rpc.Ask(ctx, rpc.Bounds{Timeout: callTimeout, Parallel: askedAtOnce}, peers, ask) {
		free = slices.DeleteFunc(free, func(node id.Node) bool { return !slices.Contains(u.Free, node) })
		if u.err != nil || len(free) == 0 {
			return nil
		}
		hasQuorum = hasQuorum || s.hasMajority(u.CatalogVoters, peers)
	}
	if !hasQuorum {
		return nil
	}
	return free
}

// hasMajority reports whether this node and the peers are a majority of the voters.
func (s *Service) hasMajority(voters, peers []id.Node) bool {
	return majority.Among(voters, func(voter id.Node) bool { return voter == s.Roster.self || slices.Contains(peers, voter) })
}

func (s *Service) usageOf(nodes []id.Node) usage {
	isAlive := func(node id.Node) bool {
		o, _ := s.Gossip.Node(node)
		return o.Alive
	}
	u := usage{Free: s.NonMembers(slices.DeleteFunc(slices.Clone(nodes), isAlive))}
	if g, held := s.Host.Group(catalog.ID); held && g.Status().IsLeader {
		u.CatalogVoters = slices.Collect(maps.Values(g.Status().Voters))
	}
	return u
}

// NonMembers returns those of the nodes that no replica here lists as a member. It may look at every group.
func (s *Service) NonMembers(nodes []id.Node) []id.Node {
	return s.NonMembersOf(nodes, func(api.Options) bool { return true })
}

// NonMembersOf is NonMembers for the groups whose options are selected.
func (s *Service) NonMembersOf(nodes []id.Node, selected func(api.Options) bool) []id.Node {
	if len(nodes) == 0 {
		return nil
	}
	rest := slices.Clone(nodes)
	for g := range s.Host.Statuses() {
		if !selected(g.Options) {
			continue
		}
		for _, members := range [...]map[id.Replica]id.Node{g.Voters, g.Outgoing, g.Learners} {
			for _, member := range members {
				rest = slices.DeleteFunc(rest, func(node id.Node) bool { return node == member })
			}
		}
		if len(rest) == 0 {
			break
		}
	}
	return rest
}
