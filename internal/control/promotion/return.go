package promotion

import (
	"context"
	"maps"
	"slices"

	"github.com/copycat-replication/copycat/catalog"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/rpc"
)

// Tend does the periodic work before and after a promotion.
func (s *Service) Tend(ctx context.Context) {
	s.storeNeighbors()
	// A node stops being treated as down once gossip has noticed its loss, or it answers again.
	rpc.AskAll(ctx, probeTime, s.Peers.MarkedDown(), func(ctx context.Context, node id.Node) struct{} {
		if known, _ := s.Peers.Known(node); !known.Alive || s.reaches(ctx, node) {
			s.Peers.Unmark(node)
		}
		return struct{}{}
	})
	for g, recorded := range s.Catalog.Duplicates() {
		lostByRebuild := g.Incarnation.Birth < recorded.Birth && !(catalog.Record{Incarnation: recorded}).Ends(g.Incarnation.Birth)
		if lostByRebuild && s.Peers.Preference().Primary != "" {
			s.supersedeDuplicate(ctx, supersedeOrder{Group: g, By: recorded})
		}
	}
}

// supersedeDuplicate sets aside all replicas of a group that is led here. Its creation had not reached the standby
// site, which has created the structure again since its promotion. Without a primary data center there was no
// promotion but a recovery, after which the operator chooses between the two.
func (s *Service) supersedeDuplicate(ctx context.Context, o supersedeOrder) {
	st, here := s.Host.GroupStatus(o.Group.Structure)
	if !here || st.Group != o.Group {
		return
	}
	members := slices.AppendSeq(slices.Collect(maps.Values(st.Voters)), maps.Values(st.Learners))
	rpc.AskAll(ctx, probeTime, members, func(ctx context.Context, node id.Node) struct{} {
		if err := s.call(ctx, node, request{Duplicate: &o}).err; err != nil {
			s.Log.Warn("a replica of a structure that was created twice is left; remove it with copycat purge -used", "group", o.Group.String(), "peer", node.String(), "error", err)
		}
		return struct{}{}
	})
}
