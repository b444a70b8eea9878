package raftgroup

import (
	"context"
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/raftgroup/internal/takesnapshot"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// TakeSnapshot is copycat.TakeSnapshot for one Raft group. It needs no replica on this node.
//
// The snapshot must cover so many commits, or all before the call if that is 0. With dropOlder, the replicas also drop
// the snapshots and the log before it. locate is called when no replica has answered. It returns nodes that may have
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
	if err != nil {
		return nil, err
	}
	return g.ServeTakeSnapshot(ctx, &req)
}
