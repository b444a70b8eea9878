package hostenv

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// maxAsked bounds the nodes that are asked in a round.
const maxAsked = 16

// CallError is the error of a call to which no answer has come, for whatever reason.
type CallError struct{ error }

// Unwrap returns the network's error.
func (e CallError) Unwrap() error { return e.error }

// Ask calls a method of another host and opens the envelope of its answer.
func (e *Env) Ask(ctx context.Context, node id.Node, method uint16, request, response wire.ProtoMessage) error {
	return e.AskWithin(ctx, e.CallTimeout, node, method, request, response)
}

// AskWithin is ask with a time-out of one's own.
func (e *Env) AskWithin(ctx context.Context, timeout time.Duration, node id.Node, method uint16, request, response wire.ProtoMessage) error {
	ctx, cancel := e.Tasks.Within(ctx, timeout)
	defer cancel()
	data, err := e.Network.Call(ctx, node, method, grouplog.Marshal(request))
	if err != nil {
		return CallError{err}
	}
	return wire.DecodeAnswer(node, data, response)
}

// AskAround asks nodes one after the other, and first whom they take for the leader, until one
// answers that leads. except is not asked. Who has lately let such a question time out is asked last:
// each attempt of a caller with little time would end with that one.
func (e *Env) AskAround(ctx context.Context, nodes []id.Node, except id.Node, method uint16, req, resp wire.ProtoMessage) (leader id.Node, _ error) {
	var tried []id.Node
	errs := []error{&wire.RemoteError{Kind: api.ErrUnknownGroup, Text: "no leader reached"}}
	nodes = e.stalledLast(nodes, &e.stalledCalls)
	for len(nodes) > 0 && len(tried) < maxAsked && ctx.Err() == nil {
		node := nodes[0]
		nodes = nodes[1:]
		if node.IsZero() || node == except || slices.Contains(tried, node) {
			continue
		}
		tried = append(tried, node)
		err := e.Ask(ctx, node, method, req, resp)
		if err == nil || errors.Is(err, api.ErrInvalidOptions) {
			return node, err
		}
		errs = append(errs, err)
		if errors.Is(err, context.DeadlineExceeded) {
			e.stalledCalls.Store(node, e.Clock.Now())
		}
		if nl, ok := errors.AsType[*wire.NotLeader](err); ok {
			nodes = append([]id.Node{nl.Leader}, nodes...)
		}
		if errors.Is(err, wire.ErrRefused) || errors.Is(err, api.ErrBusy) && (method == wire.MethodJoin || method == wire.MethodReady) { // the leader says so
			break
		}
		// A group that is gone may have a successor of the same name elsewhere.
	}
	return id.Node{}, errors.Join(errs...)
}

// AskLeader asks the leader of a structure's group, on another node: the one that is known,
// any holder that gossip knows, or more.
func (e *Env) AskLeader(s id.Structure, hint *id.Node, method uint16, req, resp wire.ProtoMessage, more ...id.Node) error {
	nodes := slices.Concat([]id.Node{*hint}, e.Directory.Holders(s), more)
	leader, err := e.AskAround(e.Ctx, nodes, e.Node, method, req, resp)
	if err != nil {
		return fmt.Errorf("structure %s: %w", s, err)
	}
	*hint = leader
	return nil
}
