package roster

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/internal/placement"
)

// A node of the standby site is outdated once its site has confirmed a copy of every structure after the node stopped.
// It then has no better copy, so a promotion need not wait for it. A successor alone does not prove that: an empty
// directory may hide a volume that is mounted late, and that has the only confirmed copy.

// Outdated returns the nodes that are outdated. A node's next start ends that.
func (r *Roster) Outdated() (nodes []id.Node) {
	for node, p := range r.records() {
		if p.Outdated {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// Displaced returns the expected nodes of this site that are not yet outdated, and that have certainly stopped,
// because another node answers at their address. Gossip may still report them alive.
func (s *Service) Displaced(ctx context.Context) (stopped []datadir.Peer) {
	neighbors := s.liveNeighbors()
	for node, p := range s.Roster.records() {
		answersInstead := func(next gossip.Node) bool {
			return next.ID != node && HasTakenAddress(next, s.Roster.describe(node, p)) && s.answers(ctx, next.ID)
		}
		if isExpected(p) && !p.Outdated && slices.ContainsFunc(neighbors, answersInstead) {
			stopped = append(stopped, p)
		}
	}
	return stopped
}

// liveNeighbors returns the live voting nodes of this site, including this one.
func (s *Service) liveNeighbors() []gossip.Node {
	return slices.DeleteFunc(s.Gossip.Nodes(), func(o gossip.Node) bool {
		return !isLiveVoter(o) || !placement.SameDataCenter(o.DataCenter, s.Roster.site)
	})
}

func (s *Service) answers(ctx context.Context, node id.Node) bool {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return node == s.Roster.self || rpc.Ping(ctx, s.Transport, node) == nil
}

// Outdate records a result of Displaced as outdated on the voting nodes of this site. A node that misses the call
// still expects those nodes until they are written off.
func (s *Service) Outdate(ctx context.Context, stopped []datadir.Peer) error {
	request, err := json.Marshal(usageRequest{Outdated: stopped})
	if err != nil {
		return err
	}
	others := slices.DeleteFunc(s.liveNeighbors(), func(o gossip.Node) bool { return o.ID == s.Roster.self })
	rpc.AskAll(ctx, callTimeout, others, func(ctx context.Context, o gossip.Node) error {
		_, err := s.Transport.Call(ctx, o.ID, rpc.MethodRoster, request)
		return err
	})
	if ctx.Err() != nil {
		return context.Cause(ctx) // this node has recorded nothing, so its next wait repeats the calls
	}
	return s.outdate(stopped)
}

func (s *Service) outdate(stopped []datadir.Peer) error {
	theirs := parse(stopped)
	s.update(theirs)
	return s.Roster.change(func(all records) { all.outdate(theirs) })
}

// outdate marks the stopped nodes, except those that have started again since.
func (all records) outdate(stopped records) {
	for node, p := range stopped {
		if own, recorded := all[node]; recorded && own.Incarnation == p.Incarnation {
			own.Outdated = true
			all[node] = own
		}
	}
}
