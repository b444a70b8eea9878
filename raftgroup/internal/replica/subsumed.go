package replica

import (
	"context"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/history"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// A superseded replica is subsumed if its successor has committed every change that it holds. The evidence is
// the two term histories: they prove how far the logs are the same, and the rest of the superseded log is read.
// Incarnation numbers, indexes and counts of changes prove nothing, because two histories can reach the same ones.

// redundantVoters is how many voters a group needs before a superseded copy of its data may be removed.
const redundantVoters = 3

// IsSubsumed implements raftgroup.Host.IsSubsumed, which has the contract.
func (h *Runtime) IsSubsumed(ctx context.Context, local uint64, toRemove bool) (bool, error) {
	st, err := h.Log.State(local)
	if err != nil {
		return false, err
	}
	meta, genesis, err := wire.DecodeReplica(st.Meta)
	if err != nil {
		return false, err
	}
	if meta.Phase != grouppb.Replica_SUPERSEDED || meta.Quarantine != nil {
		return false, nil
	}
	req := replicaRequest(&genesis.Group, id.Replica(meta.Replica))
	req.History = history.Load(h.Log, local, meta.History, st).Encode(st.HardState.GetCommit())
	req.Release = toRemove
	var shared grouppb.ReadResponse
	holders := h.Directory.Holders(genesis.Group.Structure)
	if _, err := h.AskAround(ctx, holders, id.Node{}, wire.MethodSharedPrefix, req, &shared); err != nil {
		return false, fmt.Errorf("group %s: %w", genesis.Group, err)
	}
	if shared.Index < max(st.Compacted.Index, meta.Snapshot.GetIndex()) {
		return false, nil // its snapshot covers entries that the successor lacks
	}
	for next := shared.Index + 1; next <= st.LastIndex; {
		entries, err := h.Log.EntriesOnce(local, next, st.LastIndex+1, maxMessageBytes)
		if err != nil || len(entries) == 0 {
			return false, err
		}
		for _, e := range entries {
			if !isBookkeeping(e) {
				return false, nil
			}
		}
		next += uint64(len(entries))
	}
	return true, nil
}

// isBookkeeping reports whether an entry is known to hold nothing that a program or an operator has written.
func isBookkeeping(e *raftpb.Entry) bool {
	if e.GetType() != raftpb.EntryNormal {
		return true // a membership change
	}
	kind, _, err := grouplog.EntryKind(e.GetData())
	if err != nil {
		return false
	}
	switch kind {
	case grouplog.KindNone, grouplog.KindTick, grouplog.KindFeatureLevel, grouplog.KindEpoch, grouplog.KindRebuilt,
		grouplog.KindSessionOpen, grouplog.KindSessionClose, grouplog.KindSessionExpire,
		grouplog.KindSnapshotRequest, grouplog.KindSnapshotAnnounce, grouplog.KindDigest, grouplog.KindKeyRelease,
		grouplog.KindReplicaIntent, grouplog.KindIntentAbandon:
		return true
	}
	return false
}

// SharedPrefix asks a leader up to which index its committed log is the same as that of another incarnation.
// With Request.Release, the leader answers only if its group can lose a node, or is not meant to.
type SharedPrefix struct{ Request *grouppb.ReplicaRequest }

func (q SharedPrefix) serve(g *Replica, reply func(wire.ProtoMessage, error)) {
	theirs, err := grouplog.DecodeTermHistory(q.Request.History)
	if err != nil {
		reply(nil, err)
		return
	}
	g.reads.confirm(g, func(err error) {
		if err != nil {
			reply(nil, err)
			return
		}
		voters := len(g.state.Conf.GetVoters())
		isRedundant := voters >= min(redundantVoters, int(g.state.Options.Voters)) && !grouplog.IsJoint(g.state.Conf)
		switch {
		case g.state.Deleted || g.state.IsDeleting():
			reply(nil, fmt.Errorf("group %s: %w: %w", g.key, wire.ErrGone, api.ErrDeleted))
		case q.Request.Release && !isRedundant:
			reply(nil, fmt.Errorf("group %s: %w: it has only %d voters", g.key, wire.ErrRefused, voters))
		default:
			committed := g.store.history.UpTo(g.state.Index)
			reply(&grouppb.ReadResponse{Index: committed.SharedPrefix(theirs)}, nil)
		}
	})
}
