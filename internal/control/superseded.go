package control

import (
	"context"
	"io"

	"github.com/copycat-replication/copycat/internal/control/operator"
)

func (n *Node) planSuperseded(ctx context.Context, selection operator.ShelfSelection) (operator.ShelfPlan, error) {
	return n.Purger.Shelf().Plan(ctx, selection)
}

func (n *Node) backUpSuperseded(ctx context.Context, locals []uint64, _ io.Reader, w io.Writer) error {
	ctx, cancel := n.Within(ctx)
	defer cancel()
	return n.Purger.Shelf().Write(ctx, locals, w)
}
