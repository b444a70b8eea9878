package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/raftgroup/internal/takesnapshot"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// TakeSnapshot is copycat.TakeSnapshot for one Raft group. It needs no replica on this node.
//
// The snapshot must cover so many commits, or all before the call if that is 0. With dropOlder, the replicas also drop
// the snapshots and the log before it, and erase that log from their WAL.
// locate is called when no replica has answered. It returns nodes that may have
// one, or an error that ends the call. progress is told what the call begins to wait for. Once a replica has answered,
// the group and the commits to cover are returned even with an error.
func (h *Host) TakeSnapshot(
	ctx context.Context, s id.Structure, commits uint64, dropOlder bool, locate func(context.Context) ([]id.Node, error), progress func(stage string),
) (id.Group, uint64, error) {
	goal, err := takesnapshot.Take(ctx, h.env, takesnapshot.Call{
		Structure: s, Commits: commits, DropOlder: dropOlder, Locate: locate, Progress: progress,
		IsOpening: func() bool { return h.subscribers.isOpening(s) },
	})
	return goal.Group, goal.Commits, err
}

// isOpening reports whether a subscription here that keeps a copy of a structure has no session yet.
func (ss *subscribers) isOpening(s id.Structure) bool {
	ss.host.mu.Lock()
	defer ss.host.mu.Unlock()
	return slices.ContainsFunc(ss.byStructure[s], func(sub *replica.Session) bool {
		return sub.SessionID() == 0 && !sub.IsProxy() && !sub.Proposals().IsGone()
	})
}

// serveTakeSnapshot wraps every error in ErrRefused, because an untyped failure marks a release without this method.
func (srv rpcServer) serveTakeSnapshot(ctx context.Context, request []byte) (_ wire.ProtoMessage, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("%w: %w", wire.ErrRefused, err)
		}
	}()
	var req grouppb.TakeSnapshotRequest
	s, err := wire.StructureAsked(request, &req)
	if err != nil {
		return nil, err
	}
	var g *replica.Replica
	if req.Session == 0 && req.DropThrough == 0 { // the caller may not know the incarnation yet
		g, err = srv.host.registry.groupOrWhy(s)
	} else {
		g, err = srv.replicaAsked(request, &req)
	}
	if req.DropThrough != 0 && errors.Is(err, api.ErrUnknownGroup) {
		group := id.Group{Structure: s, Incarnation: id.Incarnation{Birth: req.Birth, Recovery: req.Recovery}}
		if refusal := srv.host.dropLeftovers(group, req.DropThrough); refusal != "" {
			return &grouppb.TakeSnapshotResponse{Refusal: refusal}, nil
		}
		return srv.host.eraseFormerReplicas(dropCall{group, req.DropThrough}), nil
	}
	if err != nil {
		return nil, err
	}
	return g.ServeTakeSnapshot(ctx, &req)
}

// dropLeftovers serves a Compact on a node without a replica of the group. It erases a parked replica whose snapshot
// precedes an index. It says what else the node has from before that index, or returns "".
func (h *Host) dropLeftovers(group id.Group, index uint64) (refusal string) {
	s := group.Structure
	isOlder := func(parked *replica.Replica) bool { return parked.DescribeParked().Snapshot < index }
	if g := h.parked.of(s); g != nil && isOlder(g) && h.parked.claim(g) {
		g.Logger().Info("erasing a parked replica", "why", "it has missed a Compact")
		if err := h.offline.erase(g); err != nil {
			return err.Error()
		}
	}
	h.mu.Lock() // one look, because a replica moves between these lists
	defer h.mu.Unlock()
	join, parked, current := h.joins.joining[s], h.parked.byStructure[s], h.registry.current[s]
	switch {
	case current != nil && current.Key() == group:
		return "its replica has just started"
	case join != nil && join.seed != 0 && join.seed < index:
		return "its new replica starts from an older snapshot"
	case h.offline.has(s), parked != nil && isOlder(parked.g):
		return "its replica is being removed, or is about to start again"
	}
	return ""
}
