package raftgroup

import (
	"context"
	"fmt"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/export"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/snapshot"
)

// ExportStored opens the export of a superseded or quarantined replica, given by its number in the log store. It needs
// no host. The export reaches to the end of the log, so it may include changes that were never acknowledged: the stored
// commit index can be far behind the true one. The error is ErrDeleted if the log ends with the structure's deletion.
func ExportStored(ctx context.Context, log api.LogStore, snapshots *snapshot.Store, local uint64) (*Export, error) {
	x, err := export.OpenStored(ctx, log, snapshots, local)
	if err != nil {
		return nil, err
	}
	return &Export{Reader: x, Closer: x, Info: x.Info}, nil
}

// IsSubsumed reports whether a running incarnation of a structure has committed every change that a superseded replica
// holds. local is that replica's number in the log store. A result of false is permanent. An error means that no
// leader has answered, or with toRemove, that its group has yet to grow back to three voters.
func (h *Host) IsSubsumed(ctx context.Context, local uint64, toRemove bool) (bool, error) {
	return h.rt.IsSubsumed(ctx, local, toRemove)
}

// serveSharedPrefix passes a request that names a superseded incarnation to the replica of another one.
func (srv rpcServer) serveSharedPrefix(ctx context.Context, request []byte) (wire.ProtoMessage, error) {
	var req grouppb.ReplicaRequest
	if err := wire.Decode(request, &req); err != nil {
		return nil, err
	}
	superseded, err := wire.GroupKey(&req)
	if err != nil {
		return nil, err
	}
	g, found := srv.host.registry.find(superseded.Structure, superseded.Incarnation.Birth)
	if !found || g.Key() == superseded {
		return nil, fmt.Errorf("successor of group %s: %w", superseded, api.ErrUnknownGroup)
	}
	return replica.Ask(ctx, g, replica.SharedPrefix{Request: &req})
}
