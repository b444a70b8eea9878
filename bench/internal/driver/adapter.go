package driver

import (
	"context"
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/remote"
)

// JoinWith is a remote.Join for a driver that subscribes in its own way, to one structure. It starts a node with
// default settings, and calls subscribe when that sees all others. The caller must not use the system's Propose.
func JoinWith(ctx context.Context, place *remote.Place, l *load.Load, subscribe func(context.Context, copycat.CopyCat, *copycat.ID) error) (_ load.System, err error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if l.Plan().Structures != 1 {
		return nil, fmt.Errorf("several structures: %w", load.ErrUnsupported)
	}
	id, err := structureID(0)
	if err != nil {
		return nil, err
	}
	node, err := new(settings).startAt(place)
	if err != nil {
		return nil, err
	}
	c := &cluster{load: l, nodes: []copycat.CopyCat{node}, ids: []*copycat.ID{id}, done: make(chan struct{})}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Close())
		}
	}()
	if err := c.awaitNodes(ctx); err != nil {
		return nil, err
	}
	if err := subscribe(ctx, node, id); err != nil {
		return nil, err
	}
	return member{cluster: c, self: place.Self}, c.awaitVoters(ctx, false)
}
