package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/node/cluster/names"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// Context ends when Shutdown begins.
func (n *Node) Context() context.Context { return n.ctx }

// Closed reports whether Shutdown has begun.
func (n *Node) Closed() bool { return n.ctx.Err() != nil }

// CheckID refuses what is no data structure of a user's.
func (n *Node) CheckID(s *id.Structure) error {
	switch {
	case s == nil || s.IsZero():
		return fmt.Errorf("%w: the ID is nil, or zero", id.ErrMalformed)
	case *s == catalog.ID:
		return fmt.Errorf("%w: %s is CopyCat's own catalog", id.ErrMalformed, s)
	case n.ctx.Err() != nil:
		return fmt.Errorf("structure %s: %w", s, api.ErrClosed)
	}
	return nil
}

// Within bounds a caller's context by the node's life, with ErrClosed as the cause.
func (n *Node) Within(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(causeless{ctx})
	stop := context.AfterFunc(n.ctx, func() { cancel(api.ErrClosed) })
	return ctx, func() { stop(); cancel(nil) }
}

// causeless hides the cause of a caller's context, which is one of its values. Under an errgroup that is the
// error of another call: wrapped, it would pass for this one's.
type causeless struct{ context.Context }

func (causeless) Value(any) any { return nil }

// Explain adds to an error what is behind it on this node: that it has ended, or that
// it cannot write, so that its replica of the catalog stands still. It also adds names to IDs.
func (n *Node) Explain(err error) error {
	if err == nil || errors.Is(err, api.ErrClosed) {
		return err
	}
	err = names.AnnotateError(err, n.NameOf)
	if n.Closed() {
		return fmt.Errorf("%w: %w", api.ErrClosed, err)
	}
	if disk := n.stores.Log.Health(); disk != nil && errors.Is(err, catalog.ErrCatalogUnavailable) {
		return fmt.Errorf("%w; on this node: %w", err, disk)
	}
	return err
}

// NameOf returns the name of the structure, or the label of the node, with an ID, or "".
func (n *Node) NameOf(ulid string) string {
	if s, err := id.ParseStructure(ulid); err == nil {
		if name := n.names.Label(s).Name; name != "" {
			return name
		}
	}
	other, _ := id.ParseNode(ulid) // the zero ID is unknown
	known, _ := n.peers.Recorded(other)
	return clusterstatus.NodeLabel(known.Name, known.Transport, known.DataCenter)
}
