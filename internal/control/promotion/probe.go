package promotion

import (
	"context"
	"errors"
	"net"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/transport"
)

// unusable is a node that runs, but takes no calls, for example because it rejects this site's certificates.
// It may still commit with its own site.
type unusable struct {
	Node  id.Node
	Cause string
	// Unresolved says that the node may run: it is dialed only by name, and the name does not resolve.
	Unresolved bool `json:",omitempty"`
}

// probeAll returns the nodes that answer, and those that only show that they run, or whose names lead nowhere.
func (s *Service) probeAll(ctx context.Context, nodes []id.Node) (reached []id.Node, running []unusable) {
	type outcome struct {
		err              error
		runs, unresolved bool
	}
	for i, o := range rpc.AskAll(ctx, probeTime, nodes, func(ctx context.Context, node id.Node) outcome {
		runsDespite, lookupError := s.Peers.Running(ctx, node), s.lookUp(ctx, node)
		err := s.reach(ctx, node)
		if err == nil || runsDespite(err) {
			return outcome{err: err, runs: true}
		}
		if cause := lookupError(err); cause != nil {
			return outcome{err: cause, unresolved: true}
		}
		return outcome{err: err}
	}) {
		switch {
		case o.err == nil:
			reached = append(reached, nodes[i])
		case o.runs || o.unresolved:
			running = append(running, unusable{Node: nodes[i], Cause: o.err.Error(), Unresolved: o.unresolved})
		}
	}
	return reached, running
}

// lookUp begins to check whether a named node's name resolves. A node with two ports has an IP address in gossip.
// The returned function takes the error of a call to the node, and returns that of a failed lookup, or nil.
//
// A name server that hangs fails a dial only at its deadline, and the transport's is later than that of ctx.
// So lookUp makes a dial of its own, which ends with ctx.
func (s *Service) lookUp(ctx context.Context, node id.Node) (failure func(error) error) {
	if recorded, _ := s.Peers.Recorded(node); !slices.Contains(s.Dir.Identity().NamedPeers, recorded.Transport) {
		return func(error) error { return nil }
	}
	dialed := make(chan error, 1)
	go func() { dialed <- s.Transport.Introduce(ctx, node) }()
	return func(err error) error {
		if !isFailedLookup(err) {
			err = <-dialed
		}
		if isFailedLookup(err) {
			return err
		}
		return nil
	}
}

func isFailedLookup(err error) bool {
	_, failed := errors.AsType[*net.DNSError](err)
	return failed
}

// reach pings a node until it answers, the connection is refused or rejected, or ctx ends. It returns the last error.
func (s *Service) reach(ctx context.Context, node id.Node) error {
	for {
		err := rpc.Ping(ctx, s.Transport, node)
		if !isAnswer(err) && errors.Is(err, transport.ErrPeerDown) { // it may be an earlier dial's; see redials
			if fresh := s.Transport.Introduce(ctx, node); fresh == nil || ctx.Err() == nil {
				err = fresh
			}
		}
		if isAnswer(err) {
			return nil
		}
		if errors.Is(err, transport.ErrRefused) || rpc.IsRejection(err) || !sleep(ctx, probePause) {
			return err
		}
	}
}

// isAnswer reports whether a ping's result comes from a CopyCat node. A rejected certificate may come from a firewall.
func isAnswer(err error) bool {
	return err == nil || errors.Is(err, transport.ErrBusy) || errors.Is(err, transport.ErrBadKey)
}
