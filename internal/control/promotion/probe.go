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
		err  error
		runs bool
	}
	for i, o := range rpc.AskAll(ctx, probeTime, nodes, func(ctx context.Context, node id.Node) outcome {
		runsDespite := s.Peers.Running(ctx, node)
		err := s.reach(ctx, node)
		return outcome{err, err == nil || runsDespite(err)}
	}) {
		switch {
		case o.err == nil:
			reached = append(reached, nodes[i])
		case o.runs:
			running = append(running, unusable{Node: nodes[i], Cause: o.err.Error()})
		case s.isUnresolved(nodes[i], o.err):
			running = append(running, unusable{Node: nodes[i], Cause: o.err.Error(), Unresolved: true})
		}
	}
	return reached, running
}

// isUnresolved reports whether err is a failed lookup of a named node. A node with two ports has an IP address in gossip.
func (s *Service) isUnresolved(node id.Node, err error) bool {
	_, lookupFailed := errors.AsType[*net.DNSError](err)
	recorded, _ := s.Peers.Recorded(node)
	return lookupFailed && slices.Contains(s.Dir.Identity().NamedPeers, recorded.Transport)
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
