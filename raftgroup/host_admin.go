package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// What an operator, or the catalog, asks of a whole group: through whichever
// node leads it, by a committed entry.

const (
	// operatePause is the pause after a round of asking that found no leader.
	operatePause    = 100 * time.Millisecond
	maxOperatePause = 2 * time.Second
	// maxAsked bounds the nodes that are asked in a round.
	maxAsked = 16
)

// Alter changes options of a structure, by a committed entry of its group, and
// returns them as they are then. hints are nodes that may hold a replica. It
// goes on trying until the context ends. Errors: ErrInvalidOptions; ErrDeleted,
// when a node says that the structure has ended and none is found that leads
// it, which leaves open whether it was created anew since: the catalog knows;
// ErrUnknownGroup or ErrNotLeader wrapped beside the context's error, when no
// leader was found. After the context's error the change may still happen.
func (h *Host) Alter(ctx context.Context, s id.Structure, change OptionsChange, hints ...id.Node) (Options, error) {
	var resp grouppb.AlterResponse
	req := &grouppb.AlterRequest{Structure: s[:], Change: change.Encode([16]byte{})}
	if err := h.askGroup(ctx, s, hints, methodAlter, req, &resp); err != nil {
		return Options{}, fmt.Errorf("alter structure %s: %w", s, err)
	}
	return DecodeOptions(resp.Options), nil
}

// EndGroup commits the end of the incarnation of a structure that was born at
// birth: nothing counts after it, and its subscriptions end with ErrDeleted.
// The replicas are left to be removed (RemoveEnded). Doing it again changes
// nothing. It goes on trying until the context ends; errors as for Alter.
func (h *Host) EndGroup(ctx context.Context, s id.Structure, birth uint64, hints ...id.Node) error {
	req := &grouppb.DeleteRequest{Structure: s[:], Birth: birth}
	err := h.askGroup(ctx, s, hints, methodDelete, req, &grouppb.DeleteResponse{})
	if err != nil && !errors.Is(err, ErrDeleted) {
		return fmt.Errorf("delete structure %s, born at %d: %w", s, birth, err)
	}
	return nil
}

// askGroup asks the leader of a structure's group, wherever it is.
func (h *Host) askGroup(ctx context.Context, s id.Structure, hints []id.Node, method uint16, req, resp protoMessage) error {
	for pause := operatePause; ; pause = min(2*pause, maxOperatePause) {
		nodes := slices.Concat([]id.Node{h.cfg.Node}, h.dir.Holders(s), hints) // which may be old, and more than are asked
		if g, ok := h.Group(s); ok {
			nodes = append([]id.Node{g.Status().LeaderNode}, nodes...)
		}
		_, err := h.askAround(ctx, nodes, id.Node{}, method, req, resp)
		if errors.Is(err, errGone) {
			return errors.Join(ErrDeleted, err) // of this life, whatever there has been since
		}
		if err == nil || errors.Is(err, ErrInvalidOptions) {
			return err
		}
		if h.ctx.Err() != nil {
			return errors.Join(ErrClosed, err)
		}
		if h.sleep(ctx, pause) != nil {
			return errors.Join(ctx.Err(), err)
		}
	}
}

// askAround asks nodes one after the other, and first whom they take for the leader, until one
// answers that leads. except is not asked. Who has lately let such a question time out is asked last:
// each attempt of a caller with little time would end with that one.
func (h *Host) askAround(ctx context.Context, nodes []id.Node, except id.Node, method uint16, req, resp protoMessage) (leader id.Node, _ error) {
	var tried []id.Node
	errs := []error{&remoteError{kind: ErrUnknownGroup, text: "no leader reached"}}
	nodes = h.stalledLast(nodes, &h.stalledCalls)
	for len(nodes) > 0 && len(tried) < maxAsked && ctx.Err() == nil {
		node := nodes[0]
		nodes = nodes[1:]
		if node.IsZero() || node == except || slices.Contains(tried, node) {
			continue
		}
		tried = append(tried, node)
		err := h.ask(ctx, node, method, req, resp)
		if err == nil || errors.Is(err, ErrInvalidOptions) {
			return node, err
		}
		errs = append(errs, err)
		if errors.Is(err, context.DeadlineExceeded) {
			h.stalledCalls.Store(node, h.cfg.Clock.Now())
		}
		var nl *notLeader
		if errors.As(err, &nl) {
			nodes = append([]id.Node{nl.leader}, nodes...)
		}
		if errors.Is(err, errRefused) || errors.Is(err, ErrBusy) && (method == methodJoin || method == methodReady) { // the leader says so
			break
		}
		// A group that is gone may have a successor of the same name elsewhere.
	}
	return id.Node{}, errors.Join(errs...)
}

// find returns the newest replica here of the life that began with a birth,
// also if it has ended.
func (h *Host) find(s id.Structure, birth uint64) (*Group, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if g := h.current[s]; g != nil && g.key.Incarnation.Birth == birth {
		return g, true
	}
	var found *Group
	for key, g := range h.groups {
		if key.Structure == s && key.Incarnation.Birth == birth && (found == nil || found.key.Incarnation.Less(key.Incarnation)) {
			found = g
		}
	}
	return found, found != nil
}

// serveAlter answers who asks for a change of options: see alterStep.
func (h *Host) serveAlter(ctx context.Context, request []byte) (protoMessage, error) {
	var req grouppb.AlterRequest
	s, err := structureAsked(request, &req)
	if err != nil {
		return nil, err
	}
	change, err := grouplog.DecodeChange(req.Change)
	if err != nil {
		return nil, err
	}
	g, err := h.groupOrWhy(s)
	if err != nil {
		return nil, err
	}
	return inStep(ctx, g, func(reply func(protoMessage, error)) { g.alterStep(change, reply) })
}

// alterStep has a change of options committed.
func (g *Group) alterStep(change OptionsChange, reply func(protoMessage, error)) {
	if err := g.requireLeader(); err != nil {
		reply(nil, err)
		return
	}
	if err := change.Apply(g.state.Options).Check(); err != nil {
		reply(nil, fmt.Errorf("group %s: %w", g.key, err))
		return
	}
	g.commitRecord(grouplog.KindOptions, func(nonce [16]byte) protoMessage { return change.Encode(nonce) }, func(o grouplog.Outcome, err error) {
		switch {
		case err != nil || o.OK:
		case g.state.Deleted:
			err = fmt.Errorf("group %s: %w: %w", g.key, errGone, ErrDeleted)
		default:
			err = fmt.Errorf("group %s: %w: they do not go with what was changed meanwhile", g.key, ErrInvalidOptions)
		}
		reply(&grouppb.AlterResponse{Options: g.state.Options.Encode()}, err)
	})
}

// serveDelete answers who asks for the end of a structure: see deleteStep.
func (h *Host) serveDelete(ctx context.Context, request []byte) (protoMessage, error) {
	var req grouppb.DeleteRequest
	s, err := structureAsked(request, &req)
	if err != nil {
		return nil, err
	}
	g, ok := h.find(s, req.Birth)
	if !ok {
		return nil, fmt.Errorf("structure %s, born at %d: %w", s, req.Birth, ErrUnknownGroup)
	}
	return inStep(ctx, g, g.deleteStep)
}

// deleteStep has the end of the structure committed.
func (g *Group) deleteStep(reply func(protoMessage, error)) {
	if g.state != nil && g.state.Deleted {
		reply(&grouppb.DeleteResponse{}, nil) // applied here, so it is committed, whoever leads
		return
	}
	if err := g.requireLeader(); err != nil {
		reply(nil, err)
		return
	}
	g.commitRecord(grouplog.KindDeleted, func(nonce [16]byte) protoMessage { return &grouppb.Deleted{Nonce: nonce[:]} }, func(_ grouplog.Outcome, err error) {
		reply(&grouppb.DeleteResponse{}, err)
	})
}
