package hostenv

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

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

// AskLeader asks the leader of a structure's group, on another node: the one that is known,
// any holder that gossip knows, or more.
func (e *Env) AskLeader(s id.Structure, hint *id.Node, method uint16, req, resp wire.ProtoMessage, more ...id.Node) error {
	nodes := func() []id.Node { return e.possibleLeaders(*hint, e.Directory.Holders(s), more) }
	leader, err := e.AskListed(e.Ctx, nodes, e.Node, method, req, resp)
	if err != nil {
		return fmt.Errorf("structure %s: %w", s, err)
	}
	*hint = leader
	return nil
}

// possibleLeaders lists the nodes to ask. A NonVoting node leaves out its own kind, or all pods would connect to each
// other while a group has no leader. It keeps the first holder, since a NonVoting node can lead after a recovery.
func (e *Env) possibleLeaders(hint id.Node, holders, more []id.Node) []id.Node {
	credible := min(len(holders), 1)
	others := slices.Concat(holders[credible:], more)
	if e.IsClient(e.Node) {
		others = slices.DeleteFunc(others, e.IsClient)
	}
	return slices.Concat([]id.Node{hint}, holders[:credible], others)
}
