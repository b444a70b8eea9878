package promotion

import (
	"context"
	"slices"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/internal/sys/pace"
)

// Tend does the periodic work: it collects evidence for neighbors that restart, and follows up a promotion in this site.
func (s *Service) Tend(ctx context.Context) {
	s.noteLeader()
	// A node stops being treated as down once gossip has noticed its loss, or it answers again.
	rpc.AskAll(ctx, probeTime, s.Peers.MarkedDown(), func(ctx context.Context, node id.Node) struct{} {
		if known, _ := s.Peers.Known(node); !known.Alive || s.reach(ctx, node) == nil {
			s.Peers.Unmark(node)
		}
		return struct{}{}
	})
	if _, continues := s.Timelines.Continues(); continues && slices.ContainsFunc(s.Peers.Live(), s.votesElsewhere) {
		s.Timelines.Reunite()
	}
}

// votesElsewhere reports whether a node is a voting one in another data center.
func (s *Service) votesElsewhere(o gossip.Node) bool { return !o.NonVoting && s.Peers.Far(o.ID) }

// Watch finds out whether this node has missed a promotion, and follows it. Calls must not overlap.
func (s *Service) Watch(ctx context.Context) {
	if g, here := s.Host.Group(catalog.ID); here && g.Key().Incarnation.Recovery > s.Timelines.Current() {
		_ = s.Timelines.EnterOwn(g.Key().Incarnation.Recovery) // it fails for a recovery, which begins no timeline
	}
	nodes := s.Timelines.TakeSuspects()
	// Gossip is only a hint, and a recovery also raises the catalog's number. So its holders are asked, once for each number.
	hinted := s.asked
	for _, h := range s.Peers.Gossip().Holders(catalog.ID) {
		number := h.Group.Incarnation.Recovery
		isLater := number >= catalog.FirstTimeline && number > s.Timelines.Current()
		isNews := isLater && (number != s.asked || s.Timelines.Behind())
		if holder, _ := s.Peers.Known(h.Node); isNews && holder.Alive && !slices.Contains(nodes, h.Node) {
			nodes = append(nodes, h.Node)
			hinted = number
		}
	}
	nodes = slices.DeleteFunc(nodes, func(node id.Node) bool { return node == s.Peers.Self })
	if len(nodes) == 0 && s.Timelines.Behind() {
		nodes = s.votingPeers()
	}
	answered := 0
	for i, a := range rpc.Ask(ctx, rpc.Bounds{Timeout: probeTime}, nodes, func(ctx context.Context, node id.Node) incarnations {
		return s.ask(ctx, node, question{})
	}) {
		if a.err == nil {
			answered++
		}
		if peer, _ := s.Peers.Recorded(nodes[i]); a.err == nil && !a.TakingOver && s.votesElsewhere(peer) {
			s.informed.Store(true)
		}
		if !s.Timelines.Behind() || a.History.Last() <= s.Timelines.Current() {
			continue
		}
		if err := s.follow(ctx, nodes[i], a.History); err != nil {
			s.Log.Info("another data center was promoted, and this node serves nothing until it has reached that catalog", "error", err)
			_ = pace.Sleep(ctx, probePause)
		} else if !s.Timelines.Behind() {
			return
		}
	}
	if answered == len(nodes) {
		s.asked = hinted
	}
}

// votingPeers returns the other voting nodes that should exist.
func (s *Service) votingPeers() (nodes []id.Node) {
	for _, o := range s.Peers.Expected() {
		isExpected := o.Alive || !o.Left
		if o.ID != s.Peers.Self && !o.NonVoting && isExpected {
			nodes = append(nodes, o.ID)
		}
	}
	return nodes
}
