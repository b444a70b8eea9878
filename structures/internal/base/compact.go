package base

import (
	"context"
	"errors"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node"
)

// DropOlderCopies has every replica store a snapshot of all changes so far, and drop the snapshots and log before it.
func (h *handle) DropOlderCopies(ctx context.Context) error {
	sub, ok := h.sub.(*copycat.Subscription)
	if !ok {
		return errors.ErrUnsupported
	}
	ctx, stop := h.Guard(ctx)
	defer stop()
	return node.DropOlderCopies(ctx, sub, copycat.NamedID(h.name), h.name)
}
