package peers

import (
	"context"
	"errors"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/internal/transport"
)

// Running begins to check whether a node runs, for an operation that is safe only if the node is lost. The returned
// function takes the error of a call to that node, and reports whether the node runs all the same: it has rejected
// the connection, or it answers a gossip ping before ctx ends. Call the function at most once.
//
// The ping travels beside the call, because either takes seconds if the node is silent. It ends by itself.
func (v *View) Running(ctx context.Context, node id.Node) (despite func(error) bool) {
	responds := make(chan bool, 1)
	if known, _ := v.Known(node); known.Alive {
		go func() { responds <- v.Gossip().Responds(node) }()
	} else {
		responds <- false
	}
	return func(err error) bool {
		isStranger := rpc.IsOtherProtocol(err) || errors.Is(err, transport.ErrWrongCluster)
		rejects := transport.IsRejection(err) && !isStranger
		if rejects || rpc.IsOtherProcess(err) {
			return true
		}
		select {
		case runs := <-responds:
			return runs
		case <-ctx.Done():
			return len(responds) > 0 && <-responds
		}
	}
}

// Gossips reports whether a node answers a gossip ping before ctx ends.
func (v *View) Gossips(ctx context.Context, node id.Node) bool { return v.Running(ctx, node)(nil) }
