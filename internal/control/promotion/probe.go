package promotion

import (
	"context"
	"errors"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/transport"
)

// unusable is a node that runs, but takes no calls, for example because it rejects this site's certificates.
// It may still commit with its own site.
type unusable struct {
	Node  id.Node
	Cause string
}

// probeAll returns the nodes that answer, and those that only show that they run.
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
			running = append(running, unusable{nodes[i], o.err.Error()})
		}
	}
	return reached, running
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
