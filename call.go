package copycat

import (
	"context"
	"fmt"

	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/node/rpc"
)

// CallHandler answers a [Call]. It runs concurrently, owns request, and must return when ctx ends. The caller
// receives only the text of an error or a panic.
type CallHandler func(ctx context.Context, request []byte) ([]byte, error)

// HandleCalls serves the named service on this node until stop is called. stop does not wait for running
// handlers, but Shutdown gives them two seconds. The errors are ErrConfig for a nil handler or a name in use, and errors.ErrUnsupported if cc
// did not come from NewCopyCat.
func HandleCalls(cc CopyCat, service string, handler CallHandler) (stop func(), err error) {
	n, err := node.Of(cc)
	if err != nil {
		return nil, fmt.Errorf("handle service %q: %w", service, err)
	}
	return n.HandleCalls(service, rpc.Handler(handler))
}

// Call sends a request to a service on the node with that ID, and waits for the answer. It uses the cluster's
// connections, with their authentication and encryption, and never retries. The handler has not run if the
// error matches ErrNotDelivered. After any other error it may have.
func Call(ctx context.Context, cc CopyCat, nodeID, service string, request []byte) ([]byte, error) {
	n, err := node.Of(cc)
	if err != nil {
		return nil, rpc.Undelivered(nodeID, service, err)
	}
	return n.Call(ctx, nodeID, service, request)
}
