package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// What an operator, or the catalog, asks of a whole group: through whichever
// node leads it, by a committed entry.

const (
	// operatePause is the pause after a round of asking that found no leader.
	operatePause    = 100 * time.Millisecond
	maxOperatePause = 2 * time.Second
)

// Alter changes options of a structure, by a committed entry of its group, and
// returns them as they are then. hints are nodes that may hold a replica. It
// goes on trying until the context ends. Errors: ErrInvalidOptions; ErrDeleted,
// when a node says that the structure has ended and none is found that leads
// it, which leaves open whether it was created anew since: the catalog knows;
// ErrUnknownGroup or ErrNotLeader wrapped beside the context's error, when no
// leader was found.
// After the context's error the change may still happen.
func (h *Host) Alter(ctx context.Context, s id.Structure, change api.OptionsChange, hints ...id.Node) (api.Options, error) {
	var resp grouppb.AlterResponse
	req := &grouppb.AlterRequest{Structure: s[:], Change: change.Encode([16]byte{})}
	if _, err := h.askGroup(ctx, s, hints, wire.MethodAlter, req, &resp); err != nil {
		return api.Options{}, fmt.Errorf("alter structure %s: %w", s, err)
	}
	return api.DecodeOptions(resp.Options), nil
}

// EndGroup commits the end of the incarnation of a structure that was born at
// birth: nothing counts after it, and its subscriptions end with ErrDeleted.
// The replicas are left to be removed (RemoveEnded). Doing it again changes
// nothing. It goes on trying until the context ends; errors as for Alter.
// It returns the longest TTL that an owner of a session may still rely on.
func (h *Host) EndGroup(ctx context.Context, s id.Structure, birth uint64, hints ...id.Node) (time.Duration, error) {
	var resp grouppb.DeleteResponse
	_, err := h.askGroup(ctx, s, hints, wire.MethodDelete, &grouppb.DeleteRequest{Structure: s[:], Birth: birth}, &resp)
	if err != nil && !errors.Is(err, api.ErrDeleted) {
		return 0, fmt.Errorf("delete structure %s, born at %d: %w", s, birth, err)
	}
	return time.Duration(resp.LeaseTtl), nil
}

// EndUnusedGroup is EndGroup for a structure that has no base, and so has never had any state. Any other is left as it is,
// with ErrInvalidOptions.
func (h *Host) EndUnusedGroup(ctx context.Context, s id.Structure, birth uint64, hints ...id.Node) error {
	_, err := h.askGroup(ctx, s, hints, wire.MethodDeleteUnused, &grouppb.DeleteRequest{Structure: s[:], Birth: birth}, &grouppb.DeleteResponse{})
	return err
}

// TransferLeadership has this node, which leads a structure, begin to hand it to the voter on another node.
// The transfer may still fail. ErrNotLeader says that this node does not lead.
func (h *Host) TransferLeadership(ctx context.Context, s id.Structure, to id.Node) error {
	g, err := h.registry.groupOrWhy(s)
	if err == nil {
		_, err = replica.Ask(ctx, g, replica.Transfer{To: to})
	}
	return err
}

// askGroup asks the leader of a structure's group, wherever it is, and returns the node that has answered.
func (h *Host) askGroup(ctx context.Context, s id.Structure, hints []id.Node, method uint16, req, resp wire.ProtoMessage) (id.Node, error) {
	candidates := func() []id.Node {
		nodes := slices.Concat([]id.Node{h.env.Node}, h.env.Directory.Holders(s), hints) // which may be old, and more than are asked
		if g, ok := h.registry.currentOf(s); ok {
			nodes = append([]id.Node{g.Status().LeaderNode}, nodes...)
		}
		return nodes
	}
	for pause := operatePause; ; pause = min(2*pause, maxOperatePause) {
		leader, err := h.env.AskListed(ctx, candidates, id.Node{}, method, req, resp)
		if errors.Is(err, wire.ErrGone) {
			return leader, errors.Join(api.ErrDeleted, err) // of this life, whatever there has been since
		}
		if err == nil || errors.Is(err, api.ErrInvalidOptions) {
			return leader, err
		}
		if h.env.Ctx.Err() != nil {
			return leader, errors.Join(api.ErrClosed, err)
		}
		if h.env.Sleep(ctx, pause) != nil {
			return leader, errors.Join(ctx.Err(), err)
		}
	}
}

// serveAlter answers who asks for a change of options: see replica.Alter.
func (srv rpcServer) serveAlter(ctx context.Context, request []byte) (wire.ProtoMessage, error) {
	h := srv.host
	var req grouppb.AlterRequest
	s, err := wire.StructureAsked(request, &req)
	if err != nil {
		return nil, err
	}
	change, err := grouplog.DecodeChange(req.Change)
	if err != nil {
		return nil, err
	}
	g, err := h.registry.groupOrWhy(s)
	if err != nil {
		return nil, err
	}
	return replica.Ask(ctx, g, replica.Alter{Change: change})
}

// serveDelete answers who asks for the end of a structure: see replica.Delete.
func (srv rpcServer) serveDelete(ctx context.Context, request []byte, how replica.Delete) (wire.ProtoMessage, error) {
	h := srv.host
	var req grouppb.DeleteRequest
	s, err := wire.StructureAsked(request, &req)
	if err != nil {
		return nil, err
	}
	g, ok := h.registry.find(s, req.Birth)
	if !ok {
		return nil, fmt.Errorf("structure %s, born at %d: %w", s, req.Birth, api.ErrUnknownGroup)
	}
	return replica.Ask(ctx, g, how)
}
