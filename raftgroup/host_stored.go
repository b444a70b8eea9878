package raftgroup

import (
	"context"
	"fmt"
)

// AwaitStored waits until a state machine has applied what this node's replica knows to be committed, which needs
// no quorum. It returns false at once if the node has no usable copy.
func (h *Host) AwaitStored(ctx context.Context, sub *Subscription) (bool, error) {
	if err := sub.inner().RequireMachine(); err != nil {
		return false, err
	}
	structure := sub.inner().Config().Structure
	g, here := h.registry.currentOf(structure)
	if !here {
		return false, nil
	}
	index, err := g.StoredIndex(ctx, sub.inner())
	if err == nil && index > 0 {
		err = sub.inner().AwaitIndex(ctx, index)
	}
	if err != nil {
		return false, sub.named(fmt.Errorf("structure %s: load the stored copy: %w", structure, err))
	}
	return index > 0, nil
}
